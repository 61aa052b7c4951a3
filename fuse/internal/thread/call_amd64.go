package thread

import "golang.org/x/sys/unix"

// oldWalks are those of before the calls that end in "at", which later architectures do not have.
var oldWalks = []int{unix.SYS_OPEN, unix.SYS_CREAT, unix.SYS_MKDIR, unix.SYS_MKNOD, unix.SYS_UNLINK, unix.SYS_RMDIR, unix.SYS_LINK, unix.SYS_SYMLINK, unix.SYS_RENAME, unix.SYS_ACCESS}

var oldChowns = []int{unix.SYS_CHOWN, unix.SYS_LCHOWN}

var oldChanges = []int{unix.SYS_CHMOD, unix.SYS_UTIME, unix.SYS_UTIMES, unix.SYS_FUTIMESAT}
