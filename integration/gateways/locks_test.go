package gateways

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/internal/sys"
)

func openTwice(a, b client) (*file, *file) {
	a.put("f", 0, []byte("0"))
	return a.open("f", unix.O_RDWR), b.open("f", unix.O_RDWR)
}

func testLocks(t *testing.T, a, b client) {
	holder, other := openTwice(a, b)

	holder.lock(unix.F_WRLCK, 100, 100)
	other.cannotLock(unix.F_WRLCK, 199, 10)
	other.cannotLock(unix.F_RDLCK, 91, 10)
	// Ganesha 4.3 asks the mount, but ignores the answer.
	if !other.nfs && other.must(other.fcntl(unix.F_GETLK, unix.F_WRLCK, 150, 1)).Lock.Type == unix.F_UNLCK {
		t.Fatalf("%s: F_GETLK finds no lock", other.name)
	}
	other.lock(unix.F_WRLCK, 0, 100)
	other.lock(unix.F_WRLCK, 200, 100)
	other.lock(unix.F_UNLCK, 0, 0)
	holder.lock(unix.F_UNLCK, 0, 0)

	holder.lock(unix.F_RDLCK, 100, 100)
	other.cannotLock(unix.F_WRLCK, 100, 100)
	other.lock(unix.F_RDLCK, 100, 100)
	other.lock(unix.F_UNLCK, 0, 0)
	holder.lock(unix.F_UNLCK, 0, 0)

	// What was written under a lock reaches the next holder.
	for turn, f := range []*file{holder, other, holder, other} {
		f.lock(unix.F_WRLCK, 0, 0)
		f.holds(fmt.Append(nil, turn))
		f.write(0, fmt.Append(nil, turn+1))
		f.lock(unix.F_UNLCK, 0, 0)
	}

	holder.lock(unix.F_WRLCK, 0, 1)
	waiter := other.start(other.fcntl(unix.F_SETLKW, unix.F_WRLCK, 0, 1))
	select {
	case o := <-waiter:
		t.Fatalf("%s: F_SETLKW returned %v while %s holds the lock", other.name, o.err, holder.name)
	case <-time.After(200 * time.Millisecond):
	}
	holder.close()
	must(t, other.finish(sys.Fcntl, waiter).err)
}

// A client's flock arrives as a byte-range lock, so it is independent of a plain mount's flock.
func (s *site) testFlock(t *testing.T) {
	address := s.gateways[0].IP
	for _, m := range []mount{s.guest.nfs(t, "nfs", address), s.guest.smb(t, "smb", address)} {
		remote, plain := openTwice(meet(t, m, s.plain))
		plain.lock(unix.F_WRLCK, 0, 1)
		remote.fails(remote.flock(unix.LOCK_EX), unix.EAGAIN, unix.EACCES)
		if m.nfs {
			remote.holds([]byte("0"))
		} else { // SMB's locks are mandatory
			remote.fails(sys.Call{Verb: sys.Pread, FD: remote.fd, N: 1}, unix.EACCES)
		}
		plain.lock(unix.F_UNLCK, 0, 0)

		plain.must(plain.flock(unix.LOCK_EX))
		remote.must(remote.flock(unix.LOCK_EX))
		plain.cannotLock(unix.F_WRLCK, 0, 1)
		plain.write(0, []byte("1"))
	}
}

// A share mode binds the SMB clients of both gateways, and no plain mount.
func (s *site) testShareModes(t *testing.T) {
	c, _ := meet(t, s.plain, s.plain)
	c.put("f", 0, []byte("text"))
	name := filepath.Base(c.dir) + "/f"
	// smbclient's open does not share deletion. It runs a line that starts with ! in a shell.
	out := succeed(t, s.outside.Run, fmt.Sprintf("%s <<'END'\nopen %s\n!%s -c 'rm %[2]s'\n!rm -v %[4]s/f\nEND",
		smbclient(s.gateways[0].IP), name, smbclient(s.gateways[1].IP), c.dir))
	if !strings.Contains(out, "NT_STATUS_SHARING_VIOLATION") || !strings.Contains(out, "removed") {
		t.Fatalf("want a sharing violation at the other gateway, and then the file removed on the plain mount:\n%s", out)
	}
}
