package logs

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/base/printable"
)

// maxNameBytes is how much of a mountpoint goes into the name of its log.
const maxNameBytes = 200

// MountFile chooses the log of a background mount: in log/ beside the configuration if that
// exists, else in the user's log directory, else among the temporary files.
func MountFile(confPath, mountpoint string) (string, error) {
	if dir := filepath.Join(filepath.Dir(confPath), "log"); unix.Access(dir+"/", unix.W_OK) == nil {
		return filepath.Join(dir, fmt.Sprintf("mount-%d.log", os.Getpid())), nil
	}
	name := printable.Escape(strings.ReplaceAll(mountpoint, "/", "-"))
	f, err := openUserLog("mount" + name[max(0, len(name)-maxNameBytes):] + ".log")
	if err != nil {
		var tempErr error
		if f, tempErr = os.CreateTemp("", "capstan-mount-*.log"); tempErr != nil {
			return "", fmt.Errorf("no place for the mount's log; name a file with --log: %w", errors.Join(err, tempErr))
		}
	}
	return f.Name(), f.Close()
}

func openUserLog(name string) (*os.File, error) {
	base := os.Getenv("XDG_STATE_HOME")
	switch {
	case filepath.IsAbs(base):
	case os.Geteuid() == 0:
		base = "/var/log"
	default:
		home, err := os.UserHomeDir()
		if err != nil {
			return nil, err
		}
		base = filepath.Join(home, ".local", "state")
	}
	dir := filepath.Join(base, "capstan")
	if err := os.MkdirAll(dir, 0o750); err != nil {
		return nil, err
	}
	return os.OpenFile(filepath.Join(dir, name), os.O_CREATE|os.O_APPEND|os.O_WRONLY|unix.O_NOFOLLOW, 0o640)
}
