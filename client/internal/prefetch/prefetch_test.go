package prefetch_test

import (
	"fmt"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/caps"
	ct "github.com/capstan-fs/capstan/client/internal/clienttest"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/prefetch"
	"github.com/capstan-fs/capstan/wire"
)

const fileBytes = 4096

type data struct{ w *ct.World }

func (d data) Prefetch(_ *op.Op, in *inode.Inode) { d.w.Note("read %d", in.Ino) }
func (d data) DropCached(in *inode.Inode)         { d.w.Note("drop %d", in.Ino) }

// run begins with room for two files.
func run(t *testing.T, test func(*ct.World, *prefetch.Walker)) {
	ct.Run(t, func(w *ct.World) {
		w.AddReplies()
		w.Pass(time.Second)
		test(w, prefetch.New(w.Requests, data{w}, 4096, 16*2*fileBytes))
	})
}

func file(ino wire.Ino, bits caps.Bits) *wire.InodeStat {
	st := ct.Stat(ino, bits)
	st.Attr.Size = fileBytes
	return st
}

// listed caches directory 5 with these entries.
func listed(w *ct.World, entries ...*wire.InodeStat) *inode.Inode {
	dir := w.Cache(ct.DirStat(5, ct.Shared))
	var rows []wire.DirEntry
	for _, st := range entries {
		rows = append(rows, wire.DirEntry{Name: fmt.Sprint(st.Ino), Ino: st.Ino, Mode: st.Attr.Mode & syscall.S_IFMT, Cookie: uint64(st.Ino)})
		w.Cache(st).Locate(dir.Ino, fmt.Sprint(st.Ino))
	}
	w.With(dir, func(*op.Op) { dir.AsDir().Names.LearnAll(rows) })
	return dir
}

func open(w *ct.World, p *prefetch.Walker, ino wire.Ino) {
	in := w.Inodes.Get(ino)
	w.With(in, func(o *op.Op) {
		asked := !in.Prefetched()
		in.Use.NoteRead(w.Env.Now())
		p.Opened(o, in, asked)
	})
}

func TestDataWindowWidensWithUseAndNarrowsWithWaste(t *testing.T) {
	run(t, func(w *ct.World, p *prefetch.Walker) {
		var files []*wire.InodeStat
		for ino := wire.Ino(10); ino < 30; ino++ {
			files = append(files, file(ino, ct.Reader))
		}
		files[3].Cap.Pending = ct.Shared // another host writes it
		listed(w, files...)
		open(w, p, 10)
		w.Noted()
		open(w, p, 11)
		w.Noted("read 12", "read 14")
		open(w, p, 12)
		w.Noted("read 15", "read 16")
		open(w, p, 14)
		open(w, p, 15)
		w.Noted("read 17", "read 18", "read 19", "read 20")
		w.Pass(5 * time.Second)
		w.Alone(func(o *op.Op) { p.Tick(o, w.Env.Now()) })
		used, wasted := p.Bytes()
		ct.Equal(w, "files used and wasted", []uint64{used / fileBytes, wasted / fileBytes}, []uint64{3, 5})
		open(w, p, 21)
		open(w, p, 22)
		ct.Equal(w, "a guess after that", w.Inodes.Get(23).Guess.Amount(), 0)
	})
}

func TestFilesWithoutCapsAreListedAgainOnce(t *testing.T) {
	run(t, func(w *ct.World, p *prefetch.Walker) {
		listed(w, file(10, ct.Shared), file(11, ct.Shared), file(12, ct.Shared)).Attr.Size = 3
		open(w, p, 10)
		open(w, p, 11)
		r := w.Asked(wire.OpReaddir)
		ct.Equal(w, "flags", r.Flags&^wire.ReqParted, wire.ReqPrefetch|wire.ReqReadAhead)
		w.Refuse(r, syscall.EBUSY)
		open(w, p, 12)
		w.AskedAll()
	})
}

func TestAWalkListsTheSubdirectoriesThatHaveNoWriter(t *testing.T) {
	run(t, func(w *ct.World, p *prefetch.Walker) {
		dir := listed(w, ct.DirStat(10, ct.Shared&^caps.FileShared), ct.DirStat(11, ct.Shared), file(12, ct.Reader))
		w.With(dir, func(o *op.Op) { p.Listed(o, dir) })
		w.AskedAll()
		w.With(dir, func(o *op.Op) { p.Listed(o, dir) })
		r, sub := w.Asked(wire.OpReaddir), w.Inodes.Get(11)
		ct.Equal(w, "directory", r.Ino, 11)
		reader := w.Go(sub, func(o *op.Op) error { return p.AwaitListing(o, sub) }).Waits()
		w.Grant(sub, ct.Shared&^caps.FileShared) // the listing may be queued behind this revoke
		reader.Ends(nil)
		w.Reply(r, wire.Reply{End: true})
		w.Noted()
	})
}

func TestTheThirdMissListsADirectory(t *testing.T) {
	run(t, func(w *ct.World, p *prefetch.Walker) {
		dir := w.Cache(ct.DirStat(5, ct.Shared))
		miss := func() *ct.Operation {
			return w.Go(dir, func(o *op.Op) error { w.Note("%v", p.Missed(o, dir)); return nil })
		}
		miss().Ends(nil)
		miss().Ends(nil)
		third := miss()
		w.Reply(w.Asked(wire.OpReaddir), wire.Reply{End: true})
		third.Ends(nil)
		w.Noted("false", "false", "true")
		_, known := dir.Entry("absent")
		ct.Equal(w, "an absence is known", known, true)
	})
}

func TestTheNextNameOfASeriesIsLookedUpAhead(t *testing.T) {
	for _, names := range [][4]string{
		{"8", "9", "10", "11"}, {"r3.008.h5", "r3.012.h5", "r3.016.h5", "r3.020.h5"}, {"f97", "f98", "f99", "f100"},
		{"f1", "f2", "f4"}, {"f3", "f2", "f1"}, {"a", "b", "c"}, {"1.c", "2.h", "3.h"}, {"f", "f", "f"},
	} {
		run(t, func(w *ct.World, p *prefetch.Walker) {
			dir := w.Cache(ct.DirStat(5, ct.Shared&^caps.FileShared))
			for _, name := range names[:3] {
				w.With(dir, func(*op.Op) { dir.AsDir(); p.Creating(dir, name) })
			}
			if names[3] == "" {
				w.AskedAll()
			} else {
				ct.Equal(w, "name", w.Asked(wire.OpLookup).Name, names[3])
			}
		})
	}
}

// `ls -l` must not wait for a round trip at the start of each batch.
func TestTheFirstStatOfABatchAsksForTheNext(t *testing.T) {
	const first, batch = 10, 32
	run(t, func(w *ct.World, p *prefetch.Walker) {
		const written = ct.Shared &^ caps.FileShared // by another host
		var files []*wire.InodeStat
		for ino := wire.Ino(first); ino < first+4*batch; ino++ {
			files = append(files, file(ino, written))
		}
		dir := listed(w, files...)
		w.With(dir, func(o *op.Op) { p.Listing(o, dir) })
		stat := func(ino wire.Ino) *ct.Operation {
			in := w.Inodes.Get(ino)
			return w.Go(in, func(o *op.Op) error { return p.Stat(o, in, wire.MaskAll) })
		}
		answer := func(from wire.Ino, n int) {
			for i, r := range w.AskedAll(slices.Repeat([]wire.Op{wire.OpGetattr}, n)...) {
				ct.Equal(w, "inode", r.Ino, from+wire.Ino(i))
				w.Reply(r, wire.Reply{Target: file(r.Ino, written), Held: r.HoldUs > 0})
			}
		}
		for ino := wire.Ino(first); ino < first+2; ino++ {
			waiting := stat(ino).Waits()
			answer(ino, 1)
			waiting.Ends(nil)
		}
		answer(first+2, batch)
		stat(first + 2).Ends(nil)
		answer(first+2+batch, batch)
		stat(first + 3).Ends(nil)
		w.AskedAll()
	})
}
