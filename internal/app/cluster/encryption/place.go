package encryption

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/capstan-fs/capstan/internal/base/blockdev"
	"github.com/capstan-fs/capstan/internal/base/fscrypt"
	"github.com/capstan-fs/capstan/internal/base/luks"
	"github.com/capstan-fs/capstan/internal/base/secret"
)

// Method is how a directory or a disk is encrypted.
type Method string

// The methods. Capstan sets up the first two.
const (
	Fscrypt Method = "fscrypt"
	LUKS    Method = "luks2"
	DMCrypt Method = "dm-crypt" // below the file system or the disk, with the site's own key
	None    Method = "none"
)

// place is a directory with a KeyFile, and the inner directory that its key protects.
type place struct{ dir, inner string }

func (p place) keyPath() string { return filepath.Join(p.dir, KeyFile) }

// HasKey reports whether dir, of a daemon or a host, has a key file.
func HasKey(dir string) bool { return exists(place{dir: dir}.keyPath()) }

// methodOf looks at a directory or a block device.
func methodOf(path string) (Method, error) {
	if !blockdev.Is(path) {
		state, err := fscrypt.StateOf(path)
		if err != nil || state.Encrypted() {
			return Fscrypt, err
		}
	}
	stack, err := blockdev.StackOf(path)
	if stack.Encrypted {
		return DMCrypt, err
	}
	return None, err
}

// Check fails, with a remedy, unless new data at path can be encrypted. That is a block device or
// a directory, which need not exist yet.
func Check(path string) error {
	isDevice := blockdev.Is(path)
	for !isDevice && !exists(path) {
		path = filepath.Dir(path)
	}
	if method, err := methodOf(path); err != nil || method != None {
		return err
	}
	if isDevice {
		return luks.Check()
	}
	if state, err := fscrypt.StateOf(path); err != nil || state != fscrypt.Unsupported {
		return err
	}
	return fmt.Errorf("the file system of %s cannot encrypt: on ext4, run `tune2fs -O encrypt DEVICE` (some kernels want it unmounted); "+
		"replace any other with `mkfs.ext4 -O encrypt DEVICE`, or put it on LUKS; Linux must be 5.4 or later", path)
}

// unlock opens the key file, and with it the inner directory if that is encrypted with it.
func (p place) unlock(secrets secret.List) (*keys, error) {
	record, err := readKeyFile(p.keyPath())
	if err != nil {
		return nil, err
	}
	k, err := record.open(secrets)
	if err != nil {
		return nil, err
	}
	own, err := p.hasOwnPolicy()
	if err == nil && own {
		err = fscrypt.Unlock(p.inner, &k.directory)
	}
	if errors.Is(err, fscrypt.ErrOtherKey) {
		err = fmt.Errorf("%w than that in %s: put its own key file back", err, p.keyPath())
	}
	return k, err
}

// hasOwnPolicy reports whether the inner directory is encrypted, and did not inherit that.
func (p place) hasOwnPolicy() (bool, error) {
	inner, err := fscrypt.StateOf(p.inner)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil || !inner.Encrypted() {
		return false, err
	}
	outer, err := fscrypt.StateOf(p.dir)
	return !outer.Encrypted(), err
}

// checkKeyNotLost refuses an encrypted directory without its key file. A new one would not open it.
func (p place) checkKeyNotLost() error {
	own, err := p.hasOwnPolicy()
	if err == nil && own && !HasKey(p.dir) {
		return fmt.Errorf("%s is encrypted, and its key file %s is missing: put that back", p.inner, p.keyPath())
	}
	return err
}

// provideKeys unlocks the place, or else gives it a key file.
func (p place) provideKeys(secrets secret.List, remembered secret.Source) (*keys, error) {
	if HasKey(p.dir) {
		return p.unlock(secrets)
	}
	if err := errors.Join(p.checkKeyNotLost(), Check(p.dir)); err != nil {
		return nil, err
	}
	k := newKeys()
	return k, keyRecord{path: p.keyPath(), Source: remembered}.save(k, secrets)
}

// makeEncrypted makes sure that dir exists and is encrypted. If it is not yet, it must be empty.
func makeEncrypted(dir string, k *keys) error {
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	method, err := methodOf(dir)
	if err == nil && method == None {
		err = fscrypt.Encrypt(dir, &k.directory)
	}
	if err != nil {
		return err
	}
	return errors.Join(syncPath(dir), syncPath(filepath.Dir(dir)))
}

// reseal seals the key file of dir with the first secret, unless it is already. The daemons of a host
// may do so at the same time, because they all write the same keys.
func reseal(dir string, secrets secret.List) error {
	record, err := readKeyFile(place{dir: dir}.keyPath())
	if err != nil {
		return err
	}
	k, err := record.open(secrets)
	if err != nil {
		return err
	}
	if err := shredOldDrafts(dir, secrets); err != nil {
		return err
	}
	if record.Secret == secrets.Current() {
		return errors.Join(syncPath(dir), keepSpare(record.path)) // an earlier attempt may have ended after its rename
	}
	return record.save(k, secrets)
}
