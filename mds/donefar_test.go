package mds

import (
	"testing"

	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// A rank dies with the answer to a change, after it gave the directory away. Its successor knows that the change was made, and
// has to say where what was made is: a create without an inode is an I/O error to who asked for it.
func TestWhatWasMadeIsFoundAtAnotherRank(t *testing.T) {
	rk := newRanks(t, 1, 2)
	u := rk.user()
	d := u.mkdir(root, "d")
	for _, m := range []*wire.Request{
		{Op: wire.OpCreate, Name: "f", Mode: 0o644, OpenFlags: oEXCL},
		{Op: wire.OpMkdir, Name: "sub", Mode: 0o755},
		{Op: wire.OpMknod, Name: "fifo", Mode: record.ModeFifo | 0o600},
		{Op: wire.OpSymlink, Name: "link", Target: "f"},
	} {
		m.Ino = d
		c, w := u.c[0], rk.w[0]
		made := c.must(m).Target
		if rep := u.pin(d, 1); rep.Errno != 0 {
			t.Fatalf("pin: errno %d", rep.Errno)
		}
		w.quiet()
		w.crash()
		w.until("the next holder", func() bool { return !w.dead && w.r.env.Active() })
		again := *m
		again.Flags |= wire.ReqRetry
		delete(c.replies, m.Tid)
		c.post(m.Tid, &again)
		rep := c.wait(m.Tid)
		switch {
		case rep.Errno != 0 || rep.Far == nil || rep.Far.Ino != made.Ino || rep.Far.Type != made.Attr.Mode&record.ModeType:
			t.Fatalf("%v is answered again: errno %d, target %v, far %+v; it made %v", m.Op, rep.Errno, rep.Target, rep.Far, made.Ino)
		case u.lookup(d, m.Name) != made.Ino:
			t.Fatalf("%v/%s is another one now", d, m.Name)
		}
		if rep := u.pin(d, -1); rep.Errno != 0 {
			t.Fatalf("pin back: errno %d", rep.Errno)
		}
	}
}
