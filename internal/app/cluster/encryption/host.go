package encryption

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/capstan-fs/capstan/internal/base/atomicfile"
	"github.com/capstan-fs/capstan/internal/base/secret"
	"github.com/capstan-fs/capstan/internal/base/spare"
	"github.com/capstan-fs/capstan/internal/shell/auth"
	"github.com/capstan-fs/capstan/internal/shell/conf"
)

const confName = "capstan.conf"

func hostPlace(dir string) place { return place{dir, filepath.Join(dir, conf.PrivateDir)} }

// hostDirOf is empty for a configuration without a file.
func hostDirOf(c *conf.Config) string {
	if c.Path == "" {
		return ""
	}
	return filepath.Dir(c.Path)
}

// PrivateDir is where the host with the directory dir keeps files that hold private keys.
func PrivateDir(dir string) string {
	if p := hostPlace(dir); HasKey(dir) && exists(p.inner) {
		return p.inner
	}
	return dir
}

// HostSource returns the source that a host's directory remembers, or none. A command in another
// user's file is not to be run.
func HostSource(dir string) (secret.Source, error) {
	record, err := readKeyFile(hostPlace(dir).keyPath())
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return "", nil
	case err != nil:
		return "", err
	case record.owner != 0 && record.owner != os.Geteuid():
		return "", fmt.Errorf("%s belongs to another user: run this as that user, or give --secret-from", record.path)
	}
	return record.Source, nil
}

// SourceOf returns the setting secret_from, or else the source of the host whose file c is.
func SourceOf(c *conf.Config) (secret.Source, error) {
	if c.SecretFrom != "" || c.Path == "" {
		return secret.Source(c.SecretFrom), nil
	}
	return HostSource(filepath.Dir(c.Path))
}

// UnlockHost makes the configuration in dir readable. Without a source it uses the remembered one.
// It does nothing if the host is not encrypted.
func UnlockHost(ctx context.Context, dir string, source secret.Source) (err error) {
	if !HasKey(dir) {
		return hostPlace(dir).checkKeyNotLost()
	}
	if source == "" {
		if source, err = HostSource(dir); err != nil {
			return err
		}
	}
	secrets, err := source.Read(ctx)
	if err != nil {
		return fmt.Errorf("%s is encrypted: %w", dir, err)
	}
	_, err = hostPlace(dir).unlock(secrets)
	return err
}

// OpenHost is UnlockHost for the process that has locked dir. Given a source, it encrypts the host if
// need be, and remembers the source. It moves private keys that lie in plain files to PrivateDir.
func OpenHost(ctx context.Context, dir string, source secret.Source) (err error) {
	p := hostPlace(dir)
	if source == "" {
		if source, err = HostSource(dir); err != nil {
			return err
		}
	}
	if source == "" {
		return p.checkKeyNotLost()
	}
	secrets, err := source.Read(ctx)
	if err != nil {
		return fmt.Errorf("%s needs its secret: %w", dir, err)
	}
	if !HasKey(dir) {
		if err := checkSealing(ctx, source, secrets); err != nil {
			return err
		}
	}
	k, err := p.provideKeys(secrets, source)
	if err != nil {
		return err
	}
	if err := remember(p, source); err != nil {
		return err
	}
	if err := makeEncrypted(p.inner, k); err != nil {
		return err
	}
	return errors.Join(hideSeed(p), hideConf(p))
}

// remember records a new source. That is no rotation, so the keys stay sealed as they are.
func remember(p place, source secret.Source) error {
	record, err := readKeyFile(p.keyPath())
	if err != nil || record.Source == source {
		return err
	}
	record.Source = source
	return record.write()
}

// SaveConf writes a host's configuration, and links to it if the host is encrypted.
func SaveConf(c *conf.Config, dir string) error {
	private := PrivateDir(dir)
	if err := c.Save(filepath.Join(private, confName)); err != nil || private == dir || exists(filepath.Join(dir, confName)) {
		return err
	}
	return linkConf(dir)
}

func linkConf(dir string) error {
	link := filepath.Join(dir, confName)
	if err := os.RemoveAll(link + ".new"); err != nil {
		return err
	}
	if err := os.Symlink(filepath.Join(conf.PrivateDir, confName), link+".new"); err != nil {
		return err
	}
	if err := os.Rename(link+".new", link); err != nil {
		return err
	}
	return syncPath(dir)
}

// copyInside copies a plain file of the host, if there is one, into the inner directory.
func copyInside(p place, name string) (copied bool, _ error) {
	path := filepath.Join(p.dir, name)
	info, err := os.Lstat(path)
	if errors.Is(err, fs.ErrNotExist) || err == nil && !info.Mode().IsRegular() {
		return false, nil
	}
	content, err := os.ReadFile(path)
	if err != nil {
		return false, err
	}
	return true, atomicfile.Write(filepath.Join(p.inner, name), content, 0o600)
}

// hideConf also repairs what an editor does that replaces the link by a file.
func hideConf(p place) error {
	if plain := filepath.Join(p.dir, confName); exists(spare.PathOf(plain)) { // the host has just been encrypted
		if err := errors.Join(spare.Mend(plain, checkConf), shredSpare(plain)); err != nil {
			return err
		}
	}
	if copied, err := copyInside(p, confName); err != nil || !copied {
		return err
	}
	return replace(filepath.Join(p.dir, confName), func() error { return linkConf(p.dir) })
}

func hideSeed(p place) error {
	if copied, err := copyInside(p, auth.SeedFile); err != nil || !copied {
		return err
	}
	path := filepath.Join(p.dir, auth.SeedFile)
	return replace(path, func() error { return errors.Join(os.Remove(path), syncPath(p.dir)) })
}
