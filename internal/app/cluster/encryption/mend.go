package encryption

import (
	"errors"
	"os"
	"path/filepath"

	"github.com/capstan-fs/capstan/internal/base/repairlog"
	"github.com/capstan-fs/capstan/internal/base/spare"
	"github.com/capstan-fs/capstan/internal/shell/conf"
)

// MendKeys restores the key file and the device record of a place from their spares, if they are
// damaged. The caller must own dir.
func MendKeys(dir string) error {
	path := place{dir: dir}.keyPath()
	err := replace(spare.PathOf(path), func() error {
		return replace(path, func() error { return spare.Mend(path, spare.JSON) })
	})
	return errors.Join(err, spare.Mend(filepath.Join(dir, deviceFile), spare.JSON))
}

func checkConf(text []byte) error {
	if len(text) == 0 {
		return errors.New("it is empty")
	}
	_, err := conf.Parse(string(text))
	return err
}

// MendConf does the same for the configuration of an unlocked host, and for the link to it.
func MendConf(dir string) error {
	private := PrivateDir(dir)
	err := spare.Mend(filepath.Join(private, confName), checkConf)
	link := filepath.Join(dir, confName)
	if err != nil || private == dir || exists(link) || !exists(filepath.Join(private, confName)) {
		return err
	}
	if err := repairlog.Add(dir, link+" was missing, and was linked again"); err != nil {
		return err
	}
	return linkConf(dir)
}

// shredSpare overwrites and removes the spare of a file with secrets, if there is one.
func shredSpare(path string) error {
	path = spare.PathOf(path)
	if !exists(path) {
		return nil
	}
	return replace(path, func() error { return errors.Join(os.Remove(path), syncPath(filepath.Dir(path))) })
}
