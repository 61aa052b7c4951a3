package mds

import (
	"fmt"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/mds/internal/load"
	"github.com/capstan-fs/capstan/wire"
)

// What requests cost is counted where their names are, halves with time, and is summed up the tree when
// somebody asks; the report says which directories must stay, and why.
func TestLoadIsCountedWhereItIs(t *testing.T) {
	w := newWorld(t, 1)
	w.quiet()
	w.r.cfg.BalanceNs = 2e8
	c := w.client()
	mk := func(dir wire.Ino, name string) wire.Ino {
		return c.do(&wire.Request{Op: wire.OpMkdir, Ino: dir, Name: name, Mode: 0o755}).Target.Ino
	}
	a := mk(root, "a")
	b, sub := mk(root, "b"), mk(a, "sub")
	c.do(&wire.Request{Op: wire.OpSetxattr, Ino: b, Xname: pinXattr, Xval: []byte("0")})
	w.tick(5e9) // making them is forgotten
	for i := range 1000 {
		c.do(&wire.Request{Op: wire.OpLookup, Ino: sub, Name: fmt.Sprint("f", i%7)})
		if i%2 == 0 {
			c.do(&wire.Request{Op: wire.OpLookup, Ino: b, Name: "g"})
		}
	}
	m := w.r.balancer.Report()
	if len(m.Dirs) != 3 || m.Dirs[0].Ino != a || m.Dirs[1].Ino != b || m.Dirs[2].Ino != sub || m.Dirs[2].Up != a || m.Dirs[0].Up != 0 {
		t.Fatalf("%+v", m)
	}
	if d := m.Dirs[0]; d.Own != 0 || d.Load != m.Dirs[2].Load || d.Load < m.Dirs[1].Load*19/10 || m.Load < d.Load+m.Dirs[1].Load {
		t.Errorf("%+v", m)
	}
	if m.Dirs[0].Stays != "" || m.Dirs[1].Stays != "it is pinned to rank 0" || m.Dirs[2].Path != "/a/sub" {
		t.Errorf("%+v", m)
	}
	w.tick(w.r.cfg.BalanceNs)
	if again := w.r.balancer.Report(); again.Dirs[0].Load > m.Dirs[0].Load*6/10 || again.Dirs[0].Load < m.Dirs[0].Load*4/10 {
		t.Errorf("after a half-life %d of %d is left", again.Dirs[0].Load, m.Dirs[0].Load)
	}
	w.tick(5e9)
	if m := w.r.balancer.Report(); m.Load != 0 || len(m.Dirs) != 0 {
		t.Errorf("it is never forgotten: %+v", m)
	}
	c.do(&wire.Request{Op: wire.OpSetxattr, Ino: a, Xname: pinXattr, Xval: []byte("0")})
	c.do(&wire.Request{Op: wire.OpLookup, Ino: sub, Name: "f"})
	if got := w.r.placer.Holds(w.r.cache.Inode(sub)); !strings.Contains(got, "/a above it is pinned to rank 0") {
		t.Error(got)
	}
}

// What is counted for each request costs some nanoseconds and no garbage.
func BenchmarkHeat(b *testing.B) {
	br := newBench(b)
	r := br.r
	cost := load.Work{Dir: wire.RootIno, Counter: &r.cache.Inode(wire.RootIno).Dir().Load}
	b.ReportAllocs()
	b.ResetTimer()
	for i := 0; i < b.N; i++ {
		r.env.Now += 100_000
		r.heat.Add(cost)
		r.heat.EndStep(r.env.Now, 10_000, 0)
	}
}
