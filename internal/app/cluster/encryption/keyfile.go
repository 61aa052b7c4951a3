package encryption

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"syscall"

	"github.com/capstan-fs/capstan/internal/base/atomicfile"
	"github.com/capstan-fs/capstan/internal/base/fscrypt"
	"github.com/capstan-fs/capstan/internal/base/secret"
	"github.com/capstan-fs/capstan/internal/base/spare"
)

// KeyFile holds the sealed keys of a place.
const KeyFile = "sealed-keys.json"

const (
	keyFormat       = 1
	maxKeyFileBytes = 64 << 10
	deviceKeyBytes  = 64
)

// keys are those of one place.
type keys struct {
	directory fscrypt.Key
	device    []byte // the passphrase of an OSD's raw disk
}

func newKeys() *keys {
	k := &keys{device: make([]byte, deviceKeyBytes)}
	_, _ = rand.Read(k.directory[:]) // documented never to fail
	_, _ = rand.Read(k.device)
	return k
}

// keyRecord is the content of a KeyFile.
type keyRecord struct {
	Format int           `json:"format"`
	Secret string        `json:"secret"` // its fingerprint
	Sealed []byte        `json:"sealed"`
	Source secret.Source `json:"secret_from,omitempty"` // only for a host

	path  string
	owner int
}

func readKeyFile(path string) (keyRecord, error) {
	r := keyRecord{path: path}
	text, stat, err := readLinked(path)
	if err != nil {
		return r, err
	}
	r.owner = int(stat.Uid)
	if len(text) > 0 && len(bytes.Trim(text, "\x00")) == 0 {
		return r, fmt.Errorf("the key in %s was destroyed", path)
	}
	if err := json.Unmarshal(text, &r); err != nil {
		return r, fmt.Errorf("%s is damaged: %w", path, err)
	}
	if r.Format != keyFormat {
		return r, fmt.Errorf("%s has format %d, and this program reads format %d", path, r.Format, keyFormat)
	}
	return r, nil
}

// readLinked reads again if the file was replaced meanwhile, because replace then overwrites it.
func readLinked(path string) ([]byte, *syscall.Stat_t, error) {
	for {
		f, err := os.Open(path)
		if err != nil {
			return nil, nil, err
		}
		text, err := io.ReadAll(io.LimitReader(f, maxKeyFileBytes))
		info, statErr := f.Stat()
		if err := errors.Join(err, statErr, f.Close()); err != nil {
			return nil, nil, err
		}
		if stat := info.Sys().(*syscall.Stat_t); stat.Nlink > 0 {
			return text, stat, nil
		}
	}
}

func (r keyRecord) open(secrets secret.List) (*keys, error) {
	plain, err := secrets.Open(r.Sealed)
	k := &keys{}
	switch {
	case errors.Is(err, secret.ErrNoMatch) && !slices.Contains(secrets.Fingerprints(), r.Secret):
		return nil, fmt.Errorf("wrong secret: %s needs the secret with the fingerprint %s, and the source has %v; nothing was changed",
			r.path, r.Secret, secrets)
	case err != nil || len(plain) != len(k.directory)+deviceKeyBytes:
		return nil, fmt.Errorf("%s is damaged: %w", r.path, cmp.Or(err, errors.New("its keys have the wrong size")))
	}
	k.device = plain[copy(k.directory[:], plain):]
	return k, nil
}

// save seals k with the first secret, and replaces the file.
func (r keyRecord) save(k *keys, secrets secret.List) (err error) {
	r.Format, r.Secret = keyFormat, secrets.Current()
	if r.Sealed, err = secrets.Seal(slices.Concat(k.directory[:], k.device)); err != nil {
		return err
	}
	if _, err := r.open(secrets); err != nil {
		return fmt.Errorf("try the new key file: %w", err)
	}
	return r.write()
}

func (r keyRecord) write() error {
	text, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return err
	}
	if err := replace(r.path, func() error { return atomicfile.Write(r.path, append(text, '\n'), 0o600) }); err != nil {
		return err
	}
	return keepSpare(r.path)
}

// keepSpare updates the spare of a key file, and overwrites the former one.
func keepSpare(path string) error {
	return replace(spare.PathOf(path), func() error { return spare.Keep(path) })
}

// replace calls put, which must durably give path another file. It then overwrites the former file,
// whose content would otherwise stay in free blocks.
func replace(path string, put func() error) error {
	former, err := os.OpenFile(path, os.O_WRONLY, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return put()
	} else if err != nil {
		return err
	}
	if err := put(); err != nil {
		return errors.Join(err, former.Close())
	}
	info, err := former.Stat()
	if err == nil && info.Sys().(*syscall.Stat_t).Nlink == 0 { // another name may be somebody's backup
		err = overwrite(former)
	}
	return errors.Join(err, former.Close())
}
