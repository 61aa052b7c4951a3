package integration

import (
	"errors"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// Another thread can end a cycle that runs through an OFD wait, so Linux does not call it a deadlock.
func TestOFDWaitIsNoDeadlock(t *testing.T) {
	c := harness.Up(t)
	mounts := hostPair{c.Mount(), c.Mount()}
	for name, commands := range map[string][2]int{
		"both":   {unix.F_OFD_SETLKW, unix.F_OFD_SETLKW},
		"first":  {unix.F_OFD_SETLKW, unix.F_SETLKW},
		"second": {unix.F_SETLKW, unix.F_OFD_SETLKW},
	} {
		t.Run(name, func(t *testing.T) {
			path := mounts.join(name)
			files := [2]*os.File{openUntilEnd(t, path[0], os.O_RDWR), openUntilEnd(t, path[1], os.O_RDWR)}
			lock := func(host int, kind int16, start, length int) error {
				for {
					err := unix.FcntlFlock(files[host].Fd(), commands[host], &unix.Flock_t{Type: kind, Start: int64(start), Len: int64(length)})
					if !errors.Is(err, unix.EINTR) {
						return err
					}
				}
			}
			must(t, errors.Join(lock(0, unix.F_WRLCK, 0, 1), lock(1, unix.F_WRLCK, 1, 1)))
			results := make(chan error, 2)
			for host := range files {
				go func() { results <- lock(host, unix.F_WRLCK, 1-host, 1) }()
				testkit.Await(t, "the request waits or ends", func() bool {
					_, waiting := fileLocks(t, c, path[0])
					return len(waiting)+len(results) > host
				})
			}
			must(t, errors.Join(lock(0, unix.F_UNLCK, 0, 1), lock(1, unix.F_UNLCK, 1, 1), <-results, <-results))
		})
	}
}
