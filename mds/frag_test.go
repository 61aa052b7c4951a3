package mds

import (
	"fmt"
	"testing"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/wire"
)

// listing is one walk of a directory in small parts, and what happened to names meanwhile.
type listing struct {
	c      *client
	tid    wire.Tid // what is asked; 0: nothing
	cookie uint64
	last   uint64
	began  int // number of the first change that it may see a part of
	there  map[string]wire.Ino
	seen   map[string]int
	max    uint32
}

// fragWorld is one directory in which a client changes names while others list it.
type fragWorld struct {
	*world
	dir     wire.Ino
	names   map[string]wire.Ino
	touched map[string]int // the number of a name's last change
	changes int
	lists   []*listing
	ended   int
}

func (f *fragWorld) begin(l *listing) {
	l.cookie, l.last, l.tid, l.began = 0, 0, 0, f.changes
	l.there, l.seen = map[string]wire.Ino{}, map[string]int{}
	for n, i := range f.names {
		l.there[n] = i
	}
	l.max = uint32(1 + f.rng.Intn(6))
}

// step takes an answer, or asks for the next part.
func (f *fragWorld) listStep(l *listing) {
	if l.tid == 0 {
		l.tid = l.c.ask(&wire.Request{Op: wire.OpReaddir, Ino: f.dir, Cookie: l.cookie, Max: l.max})
		return
	}
	rep := l.c.replies[l.tid]
	if rep == nil {
		return
	}
	l.tid = 0
	if rep.Errno != 0 {
		f.t.Fatalf("listing: errno %d", rep.Errno)
	}
	for i := range rep.Entries {
		e := &rep.Entries[i]
		if e.Cookie <= l.last {
			f.t.Fatalf("%q at %#x comes behind %#x", e.Name, e.Cookie, l.last)
		}
		l.last, l.cookie = e.Cookie, e.Cookie
		l.seen[e.Name]++
	}
	if !rep.End {
		if len(rep.Entries) == 0 {
			f.t.Fatal("a part of a listing without names, and it is not the last")
		}
		return
	}
	for n := range l.there {
		if f.touched[n] <= l.began && l.seen[n] != 1 {
			f.t.Fatalf("%q was there all the time and was shown %d times", n, l.seen[n])
		}
	}
	for n, k := range l.seen {
		if _, there := l.there[n]; f.touched[n] <= l.began && !there || k > 1 && f.touched[n] <= l.began {
			f.t.Fatalf("%q was not there and was shown %d times", n, k)
		}
	}
	f.ended++
	f.begin(l)
}

// change is a random change of a name or two; names are few, so they come and go.
func (f *fragWorld) change(c *client, grow bool) {
	name := func() string { return fmt.Sprintf("f%d", f.rng.Intn(60)) }
	q := &wire.Request{Op: wire.OpCreate, Ino: f.dir, Name: name(), Mode: 0o644, OpenFlags: oEXCL}
	switch k := f.rng.Intn(10); {
	case k < 2:
		q.Op, q.NewDir, q.NewName = wire.OpRename, f.dir, name()
		if k == 0 {
			q.RenameFlags = wire.RenameExchange
		}
	case grow == (k < 4):
		q.Op = wire.OpUnlink
	case k == 9:
		if i := f.names[name()]; i != 0 {
			q.Op, q.Other = wire.OpLink, i
		}
	}
	f.changes++
	f.touched[q.Name], f.touched[q.NewName] = f.changes, f.changes
	rep := c.do(q)
	f.changes++
	f.touched[q.Name], f.touched[q.NewName] = f.changes, f.changes
	ino, there := f.names[q.Name]
	to, over := f.names[q.NewName]
	want := ok
	switch q.Op {
	case wire.OpCreate, wire.OpLink:
		if there {
			want = eEXIST
		} else if q.Op == wire.OpLink {
			f.names[q.Name] = q.Other
		} else if rep.Errno == 0 {
			f.names[q.Name] = c.made(q, rep)
		}
	case wire.OpUnlink:
		if !there {
			want = eNOENT
		}
		delete(f.names, q.Name)
	case wire.OpRename:
		switch {
		case !there || q.RenameFlags != 0 && !over:
			want = eNOENT
		case ino == to:
		case q.RenameFlags != 0:
			f.names[q.Name], f.names[q.NewName] = to, ino
		default:
			delete(f.names, q.Name)
			f.names[q.NewName] = ino
		}
	}
	if rep.Errno != uint32(want) {
		f.t.Fatalf("%v %q %q: errno %d, want %d", q.Op, q.Name, q.NewName, rep.Errno, want)
	}
}

// Names come, go and are renamed in one directory that is divided and joined meanwhile, and rank and disks stop
// at any moment, while several clients list it in parts of a few names: each name that was there all the time is
// shown once, one that was not is not shown. Counts, lookups and fsck agree.
func TestListingsOfADividedDirectory(t *testing.T) {
	t.Parallel()
	var ended int
	var sum Counts
	for seed := int64(1); seed <= 40; seed++ {
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			w := newWorld(t, 1)
			w.rng.Seed(seed)
			w.cfg.DirSplit, w.cfg.DirMerge = 4+int(seed%9), 2
			w.crash()
			w.restart()
			c := w.client()
			f := &fragWorld{world: w, names: map[string]wire.Ino{}, touched: map[string]int{}}
			f.dir = c.mkdir(root, "d")
			for range 3 {
				l := &listing{c: w.client()}
				f.begin(l)
				f.lists = append(f.lists, l)
			}
			for round := range 6 {
				for i := 60 + w.rng.Intn(60); i > 0; i-- {
					if w.rng.Intn(3) == 0 {
						f.change(c, round%3 != 2)
					}
					f.listStep(f.lists[w.rng.Intn(len(f.lists))])
					for n := w.rng.Intn(4); n > 0; n-- {
						w.progress()
					}
				}
				if a := c.stat(f.dir); a.Size != uint64(len(f.names)) {
					t.Fatalf("round %d: %d names, stat says %d", round, len(f.names), a.Size)
				}
				for i := range 60 {
					n := fmt.Sprintf("f%d", i)
					if got := c.lookup(f.dir, n); got != f.names[n] {
						t.Fatalf("round %d: %q is %v, want %v", round, n, got, f.names[n])
					}
				}
				sum.Splits += w.r.Counts().Splits
				sum.Joins += w.r.Counts().Joins
				sum.MovedNames += w.r.Counts().MovedNames
				if w.rng.Intn(3) == 0 {
					w.quiet()
				}
				w.crash()
				w.fsck("after a crash")
				w.restart()
				for _, l := range f.lists {
					l.tid = 0 // asked again
				}
			}
			for n := range f.names {
				c.must(&wire.Request{Op: wire.OpUnlink, Ino: f.dir, Name: n})
			}
			c.must(&wire.Request{Op: wire.OpRmdir, Ino: root, Name: "d"})
			w.crash()
			w.fsck("after the directory is gone")
			w.restart()
			for _, x := range w.clients {
				for _, ino := range sortedInos(x.caps) {
					x.drop(ino)
				}
			}
			w.quiet()
			w.until("all is purged", func() bool { return !w.r.strays.Busy() })
			w.fsck("at rest")
			ended += f.ended
		})
	}
	t.Logf("%d listings, %d splits, %d joins, %d names moved", ended, sum.Splits, sum.Joins, sum.MovedNames)
	if ended < 100 || sum.Splits < 40 || sum.Joins < 40 || sum.MovedNames < 400 {
		t.Error("too little happened")
	}
}

// While names are on their way, one that is removed where it was may be made again where it belongs. Who was told
// that it is absent is asked first.
func TestAnAbsentNameGoesAlong(t *testing.T) {
	w := newWorld(t, 1)
	w.r.cfg.DirSplit, w.r.cfg.DirMerge = 6, 0
	a, b := w.client(), w.client()
	d := a.mkdir(root, "d")
	for i := range 4 {
		a.create(d, fmt.Sprint("f", i))
	}
	b.stat(d)
	b.create(d, "g") // both change names here, so nobody keeps the whole listing
	w.quiet()
	w.hold = true
	for i := 0; !w.moving(w.r.cache.Inode(d).Dir()); i++ {
		if i == 20 {
			t.Fatal("no names are on their way")
		}
		a.create(d, fmt.Sprint("h", i))
	}
	in := w.r.cache.Inode(d)
	x := ""
	for _, dn := range w.r.cache.Inode(in.Dir().Header.From).Dir().Sorted() {
		if !dn.IsNull() && !dn.IsFrag() && in.Dir().FragFor(dn.Cookie()).Inode().Dir() != dn.Dir() {
			x = dn.Name()
		}
	}
	if rep := a.must(&wire.Request{Op: wire.OpUnlink, Ino: d, Name: x}); rep.Lease == nil {
		t.Fatalf("%q: no lease on its absence", x)
	}
	a.passive = true
	tid := b.ask(&wire.Request{Op: wire.OpCreate, Ino: d, Name: x, Mode: 0o644, OpenFlags: oEXCL})
	w.quiet()
	if !w.moving(in.Dir()) || b.replies[tid] != nil {
		t.Fatal("it was made while a client trusts that it is absent")
	}
	for _, m := range a.msgs {
		if m, ok := m.(*wire.LeaseRevoke); ok && m.Name == x && m.Dir == d {
			return
		}
	}
	t.Errorf("nobody asked for the lease on %q", x)
}

func (w *world) moving(d *cache.Dir) bool {
	return d.Header.From != 0
}

func (w *world) moveReady(d *cache.Dir) bool {
	return w.moving(d) && w.r.frags.Resume(d) == nil
}
