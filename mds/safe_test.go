package mds

import (
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

// A change to a shared directory is answered when the other ranks have it, long after its commit.
// The watermark for it has been sent by then, so an early reply would keep fsync waiting for ever.
func TestLateReplyLeavesNothingUnsafe(t *testing.T) {
	const ranks = 3
	rk := newRanks(t, 1, ranks)
	u, w := rk.user(), rk.w[0]
	d := u.mkdir(root, "d")
	u.must(&wire.Request{Op: wire.OpSetxattr, Ino: d, Xname: sharedXattr, Xval: []byte("1")})
	w.until("the directory is shared", func() bool { return w.r.distributor.Ranks(d) == ranks && !w.r.distributor.Running(d) })
	for _, change := range []*wire.Request{
		{Op: wire.OpSetattr, Ino: d, Set: wire.SetMode, Attr: wire.SetAttr{Mode: 0o700}},
		{Op: wire.OpSetxattr, Ino: d, Xname: wire.InodeFlagsXattr, InodeFlags: new(wire.InodeImmutable)},
	} {
		u.must(change)
		rk.rest()
		if left := len(u.c[0].unsafe); left > 0 {
			t.Errorf("after %v, %d requests never become safe", change.Op, left)
		}
	}
}
