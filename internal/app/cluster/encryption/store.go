package encryption

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/capstan-fs/capstan/internal/app/cluster/datadir"
	"github.com/capstan-fs/capstan/internal/base/fscrypt"
	"github.com/capstan-fs/capstan/internal/base/fullpath"
	"github.com/capstan-fs/capstan/internal/base/secret"
	"github.com/capstan-fs/capstan/internal/shell/conf"
)

const storeDir = "store"

func storePlace(dir string) place { return place{dir, filepath.Join(dir, storeDir)} }

// Store is the opened place of an OSD or a monitor.
type Store struct {
	place
	data    *datadir.Dir
	secrets secret.List
	source  secret.Source
	keys    *keys // nil without a key file
	hostDir string
}

// SetHost names the host's configuration, for a store that may lie outside the host's directory.
func (s *Store) SetHost(c *conf.Config) { s.hostDir = hostDirOf(c) }

// wanted reports whether new data is to be encrypted.
func (s *Store) wanted() bool { return s.source != "" }

// OpenStore unlocks the store in a claimed data directory. It changes nothing on the disk, but
// restores a damaged key file.
func OpenStore(ctx context.Context, data *datadir.Dir, source secret.Source) (s *Store, err error) {
	dir, err := fullpath.Of(data.Path)
	if err != nil {
		return nil, err
	}
	if err := MendKeys(dir); err != nil {
		return nil, err
	}
	s = &Store{place: storePlace(dir), data: data, source: source}
	if err := s.checkKeyNotLost(); err != nil {
		return nil, err
	}
	if !s.wanted() && HasKey(s.dir) {
		return nil, fmt.Errorf("%s is encrypted: say with --secret-from where its secret is", s.dir)
	}
	if !s.wanted() {
		return s, nil
	}
	if s.secrets, err = source.Read(ctx); err != nil {
		return nil, err
	}
	if HasKey(s.dir) {
		if s.keys, err = s.unlock(s.secrets); err != nil {
			return nil, err
		}
	}
	return s, nil
}

// EncryptIfNew encrypts a store that is still empty, if there is a source. One that was filled in
// plain text stays as it is.
func (s *Store) EncryptIfNew() error {
	if !s.wanted() {
		return nil
	}
	if blank, err := isBlank(s.inner); err != nil || !blank {
		return err
	}
	return s.MakeDir(s.inner)
}

// MakeDir creates a directory beside the store, which is encrypted if there is a source. It may
// later be renamed to the store.
func (s *Store) MakeDir(path string) (err error) {
	if !s.wanted() {
		return os.Mkdir(path, 0o700)
	}
	if s.keys == nil {
		if err := Check(s.dir); err != nil {
			return err
		}
		// The source limits the time of its command.
		if err := checkSealing(context.Background(), s.source, s.secrets, s.hostDir, filepath.Dir(s.dir)); err != nil {
			return err
		}
		if err := s.data.RequireEncryption(); err != nil {
			return err
		}
		if s.keys, err = s.provideKeys(s.secrets, ""); err != nil {
			return err
		}
	}
	return makeEncrypted(path, s.keys)
}

// HideFile makes a name of the data directory lead into the store, if that has a key.
func (s *Store) HideFile(name string) error {
	link := filepath.Join(s.dir, name)
	if _, err := os.Readlink(link); err == nil || s.keys == nil {
		return nil
	}
	if err := os.RemoveAll(link); err != nil {
		return err
	}
	return os.Symlink(filepath.Join(storeDir, name), link)
}

// UnlockStore lets a tool read the store of a stopped daemon, which need not be encrypted. It asks for
// a source only if something is locked. Call release when done.
func UnlockStore(ctx context.Context, dir string, source func() (secret.Source, error)) (release func() error, _ error) {
	nothing := func() error { return nil }
	p := storePlace(dir)
	if !HasKey(dir) {
		return nothing, p.checkKeyNotLost()
	}
	device, err := readDeviceRecord(dir)
	if err != nil {
		return nil, err
	}
	if state, err := fscrypt.StateOf(p.inner); err == nil && state != fscrypt.Locked && !device.Ready {
		return nothing, nil
	}
	from, err := source()
	if err != nil {
		return nil, fmt.Errorf("%s is encrypted: %w", dir, err)
	}
	secrets, err := from.Read(ctx)
	if err != nil {
		return nil, err
	}
	k, err := p.unlock(secrets)
	if err != nil || !device.Ready {
		return nothing, err
	}
	lock, err := datadir.Lock(dir)
	if err != nil {
		return nil, err
	}
	if err := device.open(ctx, k); err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	return func() error { return errors.Join(device.close(), lock.Close()) }, nil
}

// Destroy makes the data of a stopped OSD or monitor unreadable, by overwriting its key. Then it
// empties the directory and blanks a raw disk, so that both can be used again. It can be repeated.
// After all that, it returns ErrStillReadable if the key did not protect all the data.
func Destroy(dir string) (err error) {
	p := storePlace(dir)
	lock, err := datadir.Lock(dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, lock.Close()) }()
	meta, err := datadir.ReadMeta(dir)
	if err != nil || meta.Role != "osd" && meta.Role != "mon" {
		return errors.Join(fmt.Errorf("%s is not the data directory of an OSD or a monitor", dir), err)
	}
	if !HasKey(dir) {
		return fmt.Errorf("%s has no key: it is not encrypted", dir)
	}
	covered, err := p.keyCoversData()
	if err != nil {
		return err
	}
	if err := errors.Join(eachDraft(dir, overwritePath), overwritePath(p.keyPath())); err != nil {
		return err
	}
	if err := eraseVolume(dir); err != nil {
		return fmt.Errorf("the key of %s is destroyed, but its disk was not blanked: %w", dir, err)
	}
	if own, err := p.hasOwnPolicy(); err != nil {
		return err
	} else if own {
		if err := fscrypt.Lock(p.inner); err != nil {
			return err
		}
	}
	if err := empty(dir, KeyFile, datadir.MetaFile); err != nil {
		return err
	}
	if err := errors.Join(empty(dir, datadir.MetaFile), empty(dir)); err != nil || covered {
		return err
	}
	return fmt.Errorf("%s was emptied, but %w", dir, ErrStillReadable)
}

// ErrStillReadable says that destroying a key has not made the data unreadable.
var ErrStillReadable = errors.New("its data was not under Capstan's key, and can still be recovered: " +
	"erase the disk, or the key of the site's own encryption below it")

// keyCoversData reports whether a store and its raw disk depend on the key file.
func (p place) keyCoversData() (bool, error) {
	if exists(filepath.Join(p.dir, siteDeviceFile)) {
		return false, nil
	}
	if !exists(p.inner) { // an interrupted Destroy has removed it
		method, err := methodOf(p.dir)
		return method == None, err
	}
	return p.hasOwnPolicy()
}

// empty durably removes the store and the files of a data directory, except those named. Other
// directories stay, such as lost+found or that of another OSD.
func empty(dir string, except ...string) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	entries = slices.DeleteFunc(entries, func(e fs.DirEntry) bool {
		foreign := e.IsDir() && e.Name() != storeDir && e.Name() != swapDir
		return foreign || slices.Contains(except, e.Name())
	})
	for _, entry := range entries {
		if err := os.RemoveAll(filepath.Join(dir, entry.Name())); err != nil {
			return err
		}
	}
	return syncPath(dir)
}
