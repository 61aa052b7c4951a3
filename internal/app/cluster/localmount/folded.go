package localmount

import (
	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/base/ino32"
	"github.com/capstan-fs/capstan/wire"
)

// FoldsNumbers reports whether the mount has the option ino32. Without it, only the root and the ranks' own inodes
// have small numbers.
func (m *Info) FoldsNumbers() bool {
	var st unix.Statx_t
	for _, path := range []string{m.Point, m.Point + "/" + wire.SnapDirName} {
		err := unix.Statx(unix.AT_FDCWD, path, unix.AT_STATX_DONT_SYNC, unix.STATX_INO, &st)
		if err != nil || wire.Ino(st.Ino) != wire.RootIno {
			return err == nil && st.Ino < ino32.Limit
		}
	}
	return false
}
