package integration

import (
	"errors"
	"os"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit"
)

func setOFDLock(f *os.File, kind int16, at int64) error {
	return unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: kind, Start: at, Len: 1})
}

// The rank has only heard of byte 0, while the mount holds byte 5.
func TestLocksThatAMountGrantsItselfAreExact(t *testing.T) {
	s := newSurvivor(t, "-o", "restart")
	local := func() int { return mountCounter(t, s.Cluster, s.mnt, "mount_local_locks_total") }
	for name, meanwhile := range map[string]func(*os.File){
		"crash":    func(*os.File) { s.crash(t) },
		"takeover": func(*os.File) { s.takeOver(t) },
		"listing": func(f *os.File) {
			testkit.Await(t, "capstan locks shows the lock", func() bool {
				held, _ := fileLocks(t, s.Cluster, s.other+"/listing")
				return len(held) == 1 && held[0].Kind == "fcntl" && held[0].Start == 5 && held[0].Ticket == ticketOf(t, f)
			})
		},
	} {
		f := openWith(t, s.mnt+"/"+name, "")
		before := local()
		testkit.Await(t, "the mount grants locks", func() bool {
			for range 20 {
				must(t, errors.Join(setOFDLock(f, unix.F_WRLCK, 0), setOFDLock(f, unix.F_UNLCK, 0)))
			}
			return local() > before
		})
		must(t, setOFDLock(f, unix.F_WRLCK, 5))
		meanwhile(f)
		rival := openWith(t, s.other+"/"+name, "")
		must(t, setOFDLock(rival, unix.F_WRLCK, 0))
		expectErrno(t, "the held byte after a "+name, setOFDLock(rival, unix.F_RDLCK, 5), syscall.EAGAIN)
	}
}

// The mount declares its locks to the next rank while the request waits.
func TestWaitingDowngradeKeepsItsExclusiveBytes(t *testing.T) {
	c := harness.Up(t, oneOSD)
	mnt, other := c.Mount(), c.Mount()
	owner, rival := openWith(t, mnt+"/f", ""), openWith(t, other+"/f", "")
	must(t, errors.Join(setOFDLock(owner, unix.F_WRLCK, 7), setOFDLock(rival, unix.F_WRLCK, 6)))
	granted := make(chan error, 1)
	go func() {
		granted <- unix.FcntlFlock(owner.Fd(), unix.F_OFD_SETLKW, &unix.Flock_t{Type: unix.F_RDLCK, Start: 5, Len: 3})
	}()
	testkit.Await(t, "the request waits", func() bool {
		_, waiting := fileLocks(t, c, other+"/f")
		return len(waiting) == 1
	})
	c.Restart("mds.a")
	expectErrno(t, "the exclusive byte", setOFDLock(rival, unix.F_RDLCK, 7), syscall.EAGAIN)
	must(t, setOFDLock(rival, unix.F_UNLCK, 6))
	must(t, <-granted)
	must(t, setOFDLock(rival, unix.F_RDLCK, 7))
	expectErrno(t, "a new shared byte", setOFDLock(rival, unix.F_WRLCK, 5), syscall.EAGAIN)
}
