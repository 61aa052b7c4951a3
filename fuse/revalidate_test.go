package fuse_test

import (
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/fuse"
	"github.com/capstan-fs/capstan/internal/testkit"
	"github.com/capstan-fs/capstan/wire"
)

// N8: a name is given back while a request holds its directory's lock, and keeps what is mounted on it.
func TestRevalidationKeepsSubmounts(t *testing.T) {
	m := mount(t)
	warmed(t, m)
	must(t, unix.Mount(os.DevNull, m.path("d/f"), "", unix.MS_BIND, ""))
	dir, null := ino(t, m.path("d")), ino(t, m.path("d/f"))
	release := m.rank.HoldOp(wire.OpMkdir)
	done := make(chan error, 1)
	go func() { done <- os.Mkdir(m.path("d/parked"), 0o755) }()
	testkit.Await(t, "the mkdir arrives", func() bool { return m.rank.Held(wire.OpMkdir) > 0 })
	acked(t, "lease", m.rank.RevokeLease(dir, "f"))
	parent, err := unix.Open(m.path("d"), unix.O_PATH|unix.O_CLOEXEC, 0)
	must(t, err)
	var st unix.Stat_t
	must(t, unix.Fstat(parent, &st))
	before := fuse.Upcalls()
	must(t, unix.Fstatat(parent, "f", &st, 0))
	expect(t, "the kernel asks for the name", fuse.Upcalls() > before, true)
	expect(t, "the inode behind the name", wire.Ino(st.Ino), null)
	release()
	must(t, <-done)
	must(t, unix.Close(parent))
	must(t, unix.Unmount(m.path("d/f"), 0))
}
