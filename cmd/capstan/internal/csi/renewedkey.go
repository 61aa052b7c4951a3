package csi

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/capstan-fs/capstan/internal/base/atomicfile"
	"github.com/capstan-fs/capstan/internal/shell/auth"
	"github.com/capstan-fs/capstan/internal/shell/conf"
)

// The key in a publish context stays as it was when the volume was attached. A mount that follows
// a replacement of the CA writes a newer one to its configuration. The node must use that for as
// long as the attachment lasts, which may be through several stagings.

const configFile = "capstan.conf"

// keptKey is where a renewed key stays while its volume is not staged.
func (r *record) keptKey() string {
	return filepath.Join(filepath.Dir(filepath.Dir(r.dir)), "renewed", r.id)
}

// saveWithConfig saves the record and the mount's configuration, with the newest form of its key.
func (r *record) saveWithConfig(text string) error {
	c, err := conf.Parse(text)
	if err != nil {
		return err
	}
	r.GivenCA = ""
	if c.AuthKey != "" {
		if r.GivenCA, err = auth.Fingerprint(c.AuthKey); err != nil {
			return err
		}
	}
	for _, path := range []string{r.keptKey(), r.file(configFile)} {
		if kept, err := conf.Load(path); err == nil && auth.Newer(kept.AuthKey, c.AuthKey) {
			c.AuthKey = kept.AuthKey
			text = c.Text()
		}
	}
	if err := r.save(); err != nil {
		return err
	}
	if err := atomicfile.Write(r.file(configFile), []byte(text), 0o600); err != nil {
		return err
	}
	if err := os.Remove(r.keptKey()); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// keepRenewedKey moves the configuration out of the record if its key has another CA than it came with.
func (r *record) keepRenewedKey() error {
	c, err := conf.Load(r.file(configFile))
	if err != nil {
		return nil // there is no key to keep
	}
	if ca, err := auth.Fingerprint(c.AuthKey); err != nil || ca == r.GivenCA {
		return nil
	}
	if err := os.MkdirAll(filepath.Dir(r.keptKey()), 0o700); err != nil {
		return err
	}
	return atomicfile.Write(r.keptKey(), []byte(c.Text()), 0o600)
}
