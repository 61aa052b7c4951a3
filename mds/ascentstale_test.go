package mds

import (
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

// On the way up from where a directory is to go, two ranks still say that rank 0 has what is above, which has handed it on since.
// Rank 0 has to look both numbers up; it remembers the first while it looks for the second, or it would look for the two in turn for ever.
func TestTheWayUpLeadsTwiceOverAnOldAnswer(t *testing.T) {
	rk := newRanks(t, 1, 3)
	u := rk.user()
	var dirs []wire.Ino // /s/p/q/r/x: s and x come to be rank 1's, q rank 2's
	for at, name := range []string{"s", "p", "q", "r", "x"} {
		up := wire.Ino(root)
		if at > 0 {
			up = dirs[at-1]
		}
		dirs = append(dirs, u.mkdir(up, name))
	}
	s, q, x := dirs[0], dirs[2], dirs[4]
	m := u.mkdir(root, "m")
	u.pin(x, 1)
	rk.rest()
	untold := []wire.Ino{x}
	lost := 0
	rk.lose = func(m wire.Message) bool {
		end, is := m.(*wire.ExportEnd)
		if is && slices.Contains(untold, end.Ino) {
			lost++
			return true
		}
		return false
	}
	u.pin(q, 2) // nobody tells rank 1 that x has its name at rank 2 now
	rk.quiet()
	untold = append(untold, q)
	u.pin(s, 1) // … and nobody rank 2 that q has its name at rank 1
	rk.quiet()
	if up := []wire.Rank{rk.w[1].r.subtrees.Get(x).Rank, rk.w[2].r.subtrees.Get(q).Rank}; lost < 2 || up[0] != 0 || up[1] != 0 {
		t.Fatalf("%d messages were lost, and rank 1 has the name of x at mds.%d, rank 2 that of q at mds.%d", lost, up[0], up[1])
	}
	u.must(&wire.Request{Op: wire.OpRename, Ino: root, Name: "m", NewDir: x, NewName: "m"})
	if got := u.lookup(x, "m"); got != m {
		t.Errorf("x/m is %v, was %v", got, m)
	}
	u.fails(&wire.Request{Op: wire.OpRename, Ino: root, Name: "s", NewDir: m, NewName: "s"}, eINVAL)
}
