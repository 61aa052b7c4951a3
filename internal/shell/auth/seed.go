package auth

import (
	"crypto/sha256"
	"fmt"
	"path/filepath"
	"time"

	"github.com/capstan-fs/capstan/internal/base/smallfile"

	"github.com/capstan-fs/capstan/internal/base/atomicfile"
	"github.com/capstan-fs/capstan/internal/shell/auth/keyring"
	"github.com/capstan-fs/capstan/wire"
)

// SeedFile holds a Seed until the monitors have committed it.
const SeedFile = "auth.seed"

// Seed is the keyring of a cluster whose monitors have not started: they need keys to do so.
type Seed struct {
	Lifetime time.Duration // of the certificates
	ring     *keyring.Ring
}

// NewSeed creates a CA.
func NewSeed(cluster wire.UUID) (*Seed, error) {
	ring, err := newRing(cluster, true)
	return &Seed{Lifetime: defaultLifetime, ring: ring}, err
}

func (s *Seed) apply(e keyring.Edit) (err error) {
	e.Now = time.Now().UnixMicro()
	s.ring, err = s.ring.Apply(&e)
	return err
}

// AddKey returns a new key as the value of auth_key or auth_daemon_key.
func (s *Seed) AddKey(id wire.Identity) (string, error) {
	return newKey(func(public []byte) (Issued, error) {
		if err := s.apply(keyring.Edit{AddKey: &keyring.Key{Identity: id, Public: public}}); err != nil {
			return Issued{}, err
		}
		return issue(s.ring, public, time.Now(), s.Lifetime)
	})
}

// AddToken returns a new join token for servers and clients.
func (s *Seed) AddToken(monAddrs []string, ttl time.Duration) (string, error) {
	t, err := newToken(monAddrs)
	if err != nil {
		return "", err
	}
	t.caHash = sha256.Sum256(s.ring.CACert)
	record, err := tokenRecord(sha256.Sum256(t.secret[:]), time.Now(), ttl, false)
	if err != nil {
		return "", err
	}
	return t.encode(), s.apply(keyring.Edit{AddToken: record})
}

// Save writes SeedFile in dir, the parent of the monitor's data directory.
func (s *Seed) Save(dir string) error {
	b, err := wire.Append(nil, s.ring.Record())
	if err != nil {
		return err
	}
	return atomicfile.Write(filepath.Join(dir, SeedFile), b, 0o600)
}

func readSeed(path string) (*keyring.Record, error) {
	b, err := smallfile.Read(path, maxKeysMiB)
	if err != nil {
		return nil, err
	}
	ring := &keyring.Record{}
	if err := wire.Unmarshal(b, ring); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return ring, nil
}

// maxKeysMiB limits the files that list the keys of a cluster.
const maxKeysMiB = 256
