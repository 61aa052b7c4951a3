package mds

import (
	"fmt"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

// A directory has come to a rank that had a part of it, and the two are one again; then a name is made in that part, and the rank
// dies before the journal has either. To its next life they are apart, and the name is to be made again. So is another one, which
// somebody made in the part when it was one.
func TestANameIsMadeAgainInAPartThatHadComeHome(t *testing.T) {
	tried, moving := 0, 0
	for seed := int64(1); seed <= 40; seed++ {
		rk := newRanks(t, seed, 2)
		for _, w := range rk.w {
			w.cfg.DirSplit, w.cfg.DirMerge = 4, 0
			w.crash()
		}
		rk.rest()
		u := rk.user()
		d := u.mkdir(root, "d")
		if !rk.spread(d, 1) {
			t.Fatal("it does not go")
		}
		rk.rest()
		parts := rk.w[0].r.subtrees.ForeignFrags(rk.w[0].r.cache.Inode(d).Dir())
		in := func(name string) string { // a name like this one in that part
			for !parts[0].Frag.Has(wire.NameCookie(name)) {
				name += "n"
			}
			return name
		}
		many := int(seed%2) * 9 // … which is being divided then
		for i := range many {
			u.create(d, in(fmt.Sprint("u", i)))
		}
		to, v, o := rk.w[1], rk.user(), rk.user()
		u.c[0].ask(&wire.Request{Op: wire.OpSetxattr, Ino: d, Xname: pinXattr, Xval: []byte("1")})
		for i := range 40 {
			o.c[1].ask(&wire.Request{Op: wire.OpCreate, Ino: parts[0].Frag.Ino, Name: in(fmt.Sprint("p", i)), Mode: 0o644, PartEnd: parts[0].Frag.To})
		}
		to.until("it to come", func() bool { in := to.r.cache.Inode(d); return in != nil && !in.IsStub() })
		v.at[d] = 1
		ino := v.create(d, in("v"))
		to.writes = nil
		to.crash()
		to.until("the next life", func() bool { return !to.dead && to.r.State() == clustermap.RankReconnect })
		if m := to.r.subtrees.Get(parts[0].Frag.Ino); m == nil || !to.r.subtrees.Apart(m) {
			continue // the journal has it
		}
		if p := to.r.cache.Inode(parts[0].Frag.Ino); p != nil && p.Dir() != nil && p.Dir().Header.From != 0 {
			moving++
		}
		tried++
		q := &wire.Request{Op: wire.OpCreate, Ino: parts[0].Frag.Ino, Name: in("o"), Mode: 0o644, PartEnd: parts[0].Frag.To}
		o.c[1].ask(q)
		o.c[1].early[q.Tid] = &wire.Reply{Tid: q.Tid, Early: true}
		to.inbox = nil
		to.until("it to be active", func() bool { return to.r.State() == clustermap.RankActive })
		if got := v.lookup(d, in("v")); got != ino {
			t.Errorf("seed %d: the name leads to %v, not %v", seed, got, ino)
		}
		if v.lookup(d, in("o")) == 0 {
			t.Errorf("seed %d: a name is gone", seed)
		}
		rk.rest()
		rk.fsck("in the end")
	}
	if tried < 10 || moving == 0 {
		t.Errorf("they were apart %d times, with names on their way in the part %d times", tried, moving)
	}
}
