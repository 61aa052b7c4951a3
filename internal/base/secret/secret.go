// Package secret reads the site's secrets, and seals small data with them.
//
// Sealed data is a file of age (age-encryption.org/v1), whose passphrase is the secret.
package secret

import (
	"bytes"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"

	"filippo.io/age"
	"golang.org/x/crypto/scrypt"
)

// Limits of what a source delivers.
const (
	minLength  = 32
	maxLength  = 1024
	maxSecrets = 8
)

// scrypt's cost is 2^workFactor, about 16 MiB and 30 ms. That is low, because every daemon pays it at
// its start, and a secret is meant to be random. maxWorkFactor bounds what a file can demand.
const (
	workFactor    = 14
	maxWorkFactor = 18
)

// List is the secrets of one source. The first seals, and all of them open. It never prints them.
type List struct {
	secrets      []string
	fingerprints []string
}

// ErrNoMatch is returned by Open if the data was sealed with none of the secrets.
var ErrNoMatch = errors.New("no secret matches")

// New returns a new random secret, as a line of a source.
func New() string { return rand.Text() + rand.Text() }

// Parse reads one secret from each line that is not blank.
func Parse(text string) (List, error) {
	var l List
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		switch {
		case line == "":
			continue
		case strings.ContainsFunc(line, func(r rune) bool { return r < ' ' || r > '~' }):
			return List{}, errors.New("a secret must be printable ASCII text")
		case len(line) < minLength || len(line) > maxLength:
			return List{}, fmt.Errorf("a secret must have %d to %d characters", minLength, maxLength)
		case len(l.secrets) == maxSecrets:
			return List{}, fmt.Errorf("there are more than %d secrets", maxSecrets)
		}
		fingerprint, err := fingerprintOf(line)
		if err != nil {
			return List{}, err
		}
		l.secrets = append(l.secrets, line)
		l.fingerprints = append(l.fingerprints, fingerprint)
	}
	if l.secrets == nil {
		return List{}, errors.New("it is empty")
	}
	return l, nil
}

// known spares a daemon the work of scrypt whenever it reads its source again.
var known = struct {
	sync.Mutex
	fingerprints map[string]string
}{fingerprints: map[string]string{}}

// fingerprintOf costs as much as opening sealed data, so it makes guessing no cheaper.
func fingerprintOf(secret string) (string, error) {
	known.Lock()
	defer known.Unlock()
	if fingerprint, ok := known.fingerprints[secret]; ok {
		return fingerprint, nil
	}
	sum, err := scrypt.Key([]byte(secret), []byte("capstan secret fingerprint"), 1<<workFactor, 8, 1, 8)
	if err != nil {
		return "", err
	}
	if len(known.fingerprints) >= 2*maxSecrets {
		clear(known.fingerprints)
	}
	known.fingerprints[secret] = hex.EncodeToString(sum)
	return known.fingerprints[secret], nil
}

// Fingerprints name the secrets in public.
func (l List) Fingerprints() []string { return l.fingerprints }

// Current is the fingerprint of the secret that seals.
func (l List) Current() string { return l.fingerprints[0] }

// Format prints the fingerprints, whatever the verb.
func (l List) Format(f fmt.State, _ rune) {
	_, _ = io.WriteString(f, strings.Join(l.fingerprints, ", ")) // a Formatter cannot fail
}

// Seal encrypts and authenticates data with the first secret.
func (l List) Seal(data []byte) ([]byte, error) {
	recipient, err := age.NewScryptRecipient(l.secrets[0])
	if err != nil {
		return nil, err
	}
	recipient.SetWorkFactor(workFactor)
	sealed, err := age.EncryptReader(bytes.NewReader(data), recipient)
	if err != nil {
		return nil, err
	}
	return io.ReadAll(sealed)
}

// Open undoes Seal.
func (l List) Open(sealed []byte) ([]byte, error) {
	var identities []age.Identity
	for _, secret := range l.secrets {
		identity, err := age.NewScryptIdentity(secret)
		if err != nil {
			return nil, err
		}
		identity.SetMaxWorkFactor(maxWorkFactor)
		identities = append(identities, identity)
	}
	data, err := age.Decrypt(bytes.NewReader(sealed), identities...)
	if _, wrong := errors.AsType[*age.NoIdentityMatchError](err); wrong {
		return nil, ErrNoMatch
	}
	if err != nil {
		return nil, err
	}
	return io.ReadAll(data)
}
