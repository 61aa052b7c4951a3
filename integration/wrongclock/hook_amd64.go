//go:build wrongclock

package wrongclock

import (
	"os"

	"golang.org/x/sys/unix"
)

// The assembly code uses these.
var (
	offset       *byte
	clockGettime uintptr // in the vDSO
)

// install makes Go's runtime call a wrapper in place of clockGettime.
func install()

func init() {
	path := os.Getenv(Env)
	if path == "" {
		return
	}
	fd, err := unix.Open(path, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		panic("open " + path + ": " + err.Error())
	}
	mapped, err := unix.Mmap(fd, 0, 8, unix.PROT_READ, unix.MAP_SHARED)
	if err != nil || unix.Close(fd) != nil {
		panic("cannot map " + path)
	}
	offset = &mapped[0]
	install()
}
