package dirfrag

import (
	"fmt"
	"testing"

	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/mds/internal/inonum"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/update"
	"github.com/capstan-fs/capstan/wire"
)

// fixture hosts a Fragmenter with one directory, in a cache that does no I/O.
type fixture struct {
	cache.Host
	cache.Journal
	frags  *Fragmenter
	cache  *cache.Cache
	dir    *cache.Dir
	inos   inonum.Table
	limits Limits
	frozen bool
	end    journal.Pos
}

const entries = 1000

func setup() *fixture {
	x := &fixture{limits: Limits{Split: 100}}
	x.cache = cache.New(cache.Config{}, &env.Env{}, x, x, nil, nil)
	x.cache.SetLimit(1 << 30)
	x.inos.Start(x.Reserve, nil)
	x.inos.Refill()
	x.frags = New(&env.Env{}, x, x.cache, &x.inos)
	add := func(d *cache.Dir, name string, mode uint32) *cache.Inode {
		in := x.cache.Add(record.Inode{Ino: x.inos.Take(), Mode: mode, Nlink: 1})
		x.cache.Bind(x.cache.Dentry(d, name), record.Primary, in)
		d.Header.Entries++
		return in
	}
	x.dir = x.cache.ImportDir(add(x.cache.DirOf(x.cache.Base()), "d", record.ModeDir), record.Header{})
	for i := range entries {
		add(x.dir, fmt.Sprint(i), record.ModeReg)
	}
	x.frags.Consider(x.dir)
	return x
}

func (x *fixture) Added(*cache.Inode)                {}
func (x *fixture) Released(*cache.Inode)             {}
func (x *fixture) Dropped(wire.Ino)                  {}
func (x *fixture) Durable() journal.Pos              { return x.end }
func (x *fixture) Limits() Limits                    { return x.limits }
func (x *fixture) Frozen(*cache.Dir) bool            { return x.frozen }
func (x *fixture) FragExporting(*cache.Dir) bool     { return false }
func (x *fixture) MustMerge(*cache.Dir) bool         { return false }
func (x *fixture) MustStaySplit(*cache.Dir) bool     { return false }
func (x *fixture) Range(*cache.Dir) (uint64, uint64) { return 0, cache.MaxFrags }
func (x *fixture) BeginUnstamped() *update.Entry     { return &update.Entry{} }

func (x *fixture) Submit(*update.Entry) journal.Pos {
	x.end++
	return x.end
}

func (x *fixture) Reserve(_ wire.Ino, durable func()) journal.Pos {
	durable()
	return 0
}

func (x *fixture) RemoveFrags(d *cache.Dir, frags ...*cache.Inode) {
	for _, in := range frags {
		x.cache.Unbind(in.Primary())
		x.cache.Forget(in)
		d.Header.Frags--
	}
}

// finish runs all moves. After each step, every entry must be listed and found exactly once.
func (x *fixture) finish(t *testing.T) {
	t.Helper()
	for !x.frags.Idle() {
		if !x.frags.MoveBatch(x.end, false) {
			x.frags.Reshape()
		}
		var page Listing
		if wait := x.frags.List(x.dir, &page, 0, 2*entries); wait != nil {
			wait(func() {})
			continue
		}
		list := x.frags.Entries(&page, 2*entries)
		if len(list) != entries || !page.Last {
			t.Fatalf("%d entries are listed", len(list))
		}
		for _, dn := range list {
			if at, _ := x.frags.DirFor(x.dir, dn.Name()); at != dn.Dir() {
				t.Fatalf("%v is not found", dn)
			}
		}
	}
	x.cache.Check(true)
}

func TestEntriesStayVisibleThroughSplitsAndMerges(t *testing.T) {
	x := setup()
	x.finish(t)
	if len(x.dir.Frags()) <= Fanout {
		t.Fatalf("%d fragments", len(x.dir.Frags()))
	}
	x.limits = Limits{Split: 4 * entries, Merge: 2 * entries}
	x.frags.Consider(x.dir)
	x.finish(t)
	if len(x.dir.Frags()) != 0 || x.dir.Inode().Pins() != 0 {
		t.Errorf("%d fragments and %d pins are left", len(x.dir.Frags()), x.dir.Inode().Pins())
	}
}

func TestMoveYieldsAndIsResumedByALookup(t *testing.T) {
	x := setup()
	x.frags.Reshape()
	if x.frags.MoveBatch(x.end-1, false) || x.frags.MoveBatch(x.end, true) {
		t.Fatal("a batch moved before the last was durable, or on full OSDs")
	}
	x.frozen = true
	x.frags.MoveBatch(x.end, false)
	if !x.frags.Idle() {
		t.Fatal("the move goes on in a frozen directory")
	}
	x.frozen = false
	_, wait := x.frags.DirFor(x.dir, "1")
	wait(func() {})
	x.finish(t)
	if x.dir.Header.From != 0 {
		t.Error("the move was not finished")
	}
}
