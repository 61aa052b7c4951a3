package walk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"syscall"

	"golang.org/x/sync/errgroup"

	"github.com/capstan-fs/capstan/fsck/internal/extsort"
	"github.com/capstan-fs/capstan/internal/base/lostdata"
	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

// inventory is one pass over all directory objects and journals, whether or not the ranks run. Unlike a
// check it compares nothing. It keeps the records that its user selects, and the damaged dirfrags.
// Besides those it needs 8 bytes for each directory, and the names that the journals have.
type inventory struct {
	*namespace
	records map[place]*mds.DentryRecord // the newest ones
	hurt    map[wire.Ino]*hurtDir
	headers map[wire.Ino]journaledHeader
	exports map[wire.Ino]export // the names of subtree roots, which other ranks have

	journalObjects map[wire.Rank][]wire.ObjectID // the head, and the objects from the first entry to the end

	dirs       []wire.Ino // that have an object, in order
	indexes    []uint64   // the sound objects of the index, in order
	mu         sync.Mutex
	objectless map[wire.Ino]place
	incomplete map[wire.Ino]lostdata.Doubt
}

// journaledHeader is the newest header of a dirfrag in the journals.
type journaledHeader struct {
	mds.HeaderRecord
	by wire.Rank
}

// export is the name of a subtree root, and the rank that has this name.
type export struct {
	place
	by wire.Rank
	to wire.Rank // has the subtree
}

// hurtDir is a dirfrag that a rank cannot read whole.
type hurtDir struct {
	missing    bool // it has no object
	partial    bool // its object may lack records
	badHeader  bool
	badNames   []string // their records
	unreadable error    // no part of it can be read
}

// selector is called for stored records, several at a time, and then for those of the journals. It
// may be called for a record that a newer one replaces.
type selector func(ctx context.Context, inv *inventory, at place, rec *mds.DentryRecord, stored bool) (keep bool, err error)

func newInventory(names *namespace) *inventory {
	return &inventory{namespace: names, records: map[place]*mds.DentryRecord{}, hurt: map[wire.Ino]*hurtDir{},
		headers: map[wire.Ino]journaledHeader{}, exports: map[wire.Ino]export{},
		objectless: map[wire.Ino]place{}, incomplete: map[wire.Ino]lostdata.Doubt{}}
}

// takeInventory starts over if it loses track of a journal.
func (l *live) takeInventory(ctx context.Context, prog Progress, keep selector) (*inventory, error) {
	if prog == nil {
		prog = func(string, int, int) {}
	}
	for try := 0; ; try++ {
		inv := newInventory(newNamespace(l.Objects, l.p))
		err := inv.read(ctx, l, prog, keep)
		if journal, damaged := errors.AsType[*damage](err); damaged {
			return nil, fmt.Errorf("%w: %w", ErrJournalDamaged, journal)
		}
		if try == restarts || !errors.Is(err, ErrMoved) && !errors.Is(err, errOvertaken) {
			return inv, err
		}
	}
}

// ErrJournalDamaged says that only Repair can help.
var ErrJournalDamaged = errors.New("a journal is damaged")

func (inv *inventory) read(ctx context.Context, l *live, prog Progress, keep selector) (err error) {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	journals, err := followJournals(ctx, l.Objects, l.p, rankNumbers(l.p), &scratch{space: &extsort.Space{}}, fail)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, journals.close()) }()
	inv.journalObjects = journals.objects()
	if err := inv.readObjects(ctx, l, prog, keep); err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	if err := journals.advance(ctx); err != nil {
		return err
	}
	journals.stop()
	var failure error // not one of the journal
	err = journals.drain(ctx, prog, func(rank wire.Rank, e *mds.EntryRecord) error {
		failure = cmp.Or(failure, inv.takeRecords(ctx, e, keep))
		inv.takeHeaders(rank, e)
		inv.takeExports(rank, e)
		return inv.takeEntry(rank, e)
	})
	inv.indexJournaled()
	inv.settleDamage(rankNumbers(l.p))
	return cmp.Or(err, failure)
}

func (inv *inventory) readObjects(ctx context.Context, l *live, prog Progress, keep selector) (err error) {
	listed := newListedObjects(inv.meta, l.state, &extsort.Space{})
	defer func() { err = errors.Join(err, listed.close()) }()
	var failure error
	err = l.Objects.List(ctx, l.p.MetaPool, func(objs []wire.PGObject, done, total int) {
		inv.mu.Lock()
		defer inv.mu.Unlock()
		for _, o := range objs {
			switch kind, n, _ := mds.MetaObject(o.Name); {
			case kind == mds.MetaDir && !headOf(o).Removed:
				inv.dirs = append(inv.dirs, wire.Ino(n))
				failure = cmp.Or(failure, listed.add(o))
			case kind == mds.MetaIndex && o.Damage == wire.Undamaged:
				inv.indexes = append(inv.indexes, n)
			}
		}
		prog("listing metadata", done, total)
	})
	if err := cmp.Or(err, failure); err != nil {
		return err
	}
	slices.Sort(inv.dirs)
	slices.Sort(inv.indexes)
	done := 0
	return listed.each(ctx, func(ctx context.Context, object string, pages pageReader) error {
		_, number, _ := mds.MetaObject(object)
		dir := wire.Ino(number)
		err := pages(func(p page) error { return inv.takePage(ctx, dir, p, keep) })
		inv.mu.Lock()
		defer inv.mu.Unlock()
		done++
		prog("reading directories", done, len(inv.dirs))
		if _, own := errors.AsType[selectorError](err); !own && errors.Is(err, syscall.EIO) {
			inv.hurtDir(dir).unreadable = err
			return nil
		}
		return err
	})
}

// selectorError is not the fault of the directory that was being read.
type selectorError struct{ error }

func (inv *inventory) takePage(ctx context.Context, dir wire.Ino, p page, keep selector) error {
	if _, err := mds.DecodeHeader(p.xattrs); p.first && err != nil {
		inv.locked(func() { inv.hurtDir(dir).badHeader = true })
	}
	for _, kv := range p.xattrs {
		if kv.Key == lostdata.IncompleteXattr && len(kv.Val) > 0 {
			inv.locked(func() { inv.incomplete[dir] = lostdata.Doubt(kv.Val[0]) })
		}
	}
	for _, kv := range p.pairs {
		name, isDentry := mds.DentryName(kv.Key)
		if !isDentry {
			continue
		}
		rec, err := mds.DecodeDentry(kv.Val)
		if err != nil {
			inv.locked(func() { inv.hurtDir(dir).badNames = append(inv.hurtDir(dir).badNames, name) })
			continue
		}
		at := place{dir, name}
		kept, err := keep(ctx, inv, at, &rec, true)
		if err != nil {
			return selectorError{err}
		}
		inv.locked(func() { inv.note(at, &rec, kept) })
	}
	return nil
}

func (inv *inventory) locked(fn func()) {
	inv.mu.Lock()
	defer inv.mu.Unlock()
	fn()
}

func (inv *inventory) hurtDir(dir wire.Ino) *hurtDir {
	if inv.hurt[dir] == nil {
		inv.hurt[dir] = &hurtDir{}
	}
	return inv.hurt[dir]
}

// note takes the newest record of a place so far.
func (inv *inventory) note(at place, rec *mds.DentryRecord, kept bool) {
	if kept {
		inv.records[at] = rec
	} else {
		delete(inv.records, at)
	}
	if _, stored := slices.BinarySearch(inv.dirs, rec.Ino); isHomeOf(rec, syscall.S_IFDIR) && !stored && !at.dir.IsStrayDir() {
		inv.objectless[rec.Ino] = at
	}
}

func isHomeOf(rec *mds.DentryRecord, fileType uint32) bool {
	return rec.Kind == mds.DentryHome && rec.Type == fileType
}

// takeRecords precedes takeEntry.
func (inv *inventory) takeRecords(ctx context.Context, e *mds.EntryRecord, keep selector) error {
	for _, x := range e.Dentries {
		at := place{x.Dir, x.Name}
		rec, err := mds.DecodeDentry(x.Rec)
		old := inv.records[at]
		if err != nil || rec.Version < inv.journaled[at].version || old != nil && rec.Version <= old.Version {
			continue // takeEntry reports the error
		}
		if x.Delta != nil && old != nil && old.Inode != nil && rec.Inode != nil && old.Ino == rec.Ino {
			var history mds.RecordHistory // the entry has only the edits of long lists
			history.Base(old)
			history.Add(&rec, x.Delta)
			rec.Inode.Backs, rec.Inode.Xattrs = history.Lists()
		}
		kept, err := keep(ctx, inv, at, &rec, false)
		if err != nil {
			return err
		}
		inv.note(at, &rec, kept && rec.Kind != mds.DentryNull)
	}
	return nil
}

// takeHeaders drops the header of an exported directory, as a replay does. A new directory leaves it in
// the exporter's journal, where it would make a lost object look like an empty one.
func (inv *inventory) takeHeaders(rank wire.Rank, e *mds.EntryRecord) {
	for _, x := range e.Headers {
		if h, err := mds.DecodeHeaderBytes(x.Rec); err == nil && h.Version >= inv.headers[x.Dir].Version {
			inv.headers[x.Dir] = journaledHeader{h, rank}
		}
	}
	for _, m := range e.Moves {
		if m.State == mds.MoveExported && inv.headers[m.Ino].by == rank {
			delete(inv.headers, m.Ino)
		}
	}
}

// takeExports follows the subtree table of a rank.
func (inv *inventory) takeExports(rank wire.Rank, e *mds.EntryRecord) {
	moves := e.Moves
	if e.Tables != nil {
		moves = slices.Concat(e.Tables.Moves, moves)
	}
	for _, m := range moves {
		if m.State == mds.MoveExported && m.Named {
			inv.exports[m.Ino] = export{place{m.Parent, m.Name}, rank, m.Rank}
		} else if inv.exports[m.Ino].by == rank {
			delete(inv.exports, m.Ino)
		}
	}
}

// settleDamage drops the damage that the journals make good, and adds the dirfrags without an object.
func (inv *inventory) settleDamage(ranks []wire.Rank) {
	journaledNames := map[wire.Ino]uint64{}
	for at, d := range inv.journaled {
		if d.kind != mds.DentryNull {
			journaledNames[at.dir]++
		}
	}
	lacksEntries := func(dir wire.Ino) bool {
		h, journaled := inv.headers[dir]
		if h.Frags > 0 {
			return uint64(h.Frags) > journaledNames[dir]
		}
		return !journaled || h.Entries > journaledNames[dir]
	}
	for _, rank := range ranks {
		if _, stored := slices.BinarySearch(inv.dirs, wire.BaseDir(rank)); !stored {
			inv.objectless[wire.BaseDir(rank)] = place{}
		}
	}
	for dir, at := range inv.objectless {
		d, journaled := inv.journaled[at]
		madeUp := dir.IsLinksDir() && !journaled // a rank goes on with an empty header for it
		if madeUp || (!journaled || d.kind == mds.DentryHome && d.ino == dir) && lacksEntries(dir) {
			inv.hurtDir(dir).missing = true
		}
	}
	for dir, h := range inv.hurt {
		h.badHeader = h.badHeader && lacksEntries(dir)
		h.badNames = slices.DeleteFunc(h.badNames, func(name string) bool {
			_, journaled := inv.journaled[place{dir, name}]
			return journaled
		})
	}
	maps.DeleteFunc(inv.hurt, func(_ wire.Ino, h *hurtDir) bool {
		return !h.missing && !h.badHeader && len(h.badNames) == 0 && h.unreadable == nil
	})
}

// places lists those of the records in order.
func (inv *inventory) places() []place {
	return slices.SortedFunc(maps.Keys(inv.records), func(a, b place) int {
		return cmp.Or(cmp.Compare(a.dir, b.dir), cmp.Compare(a.name, b.name))
	})
}

// each calls fn for several items at a time, until one call fails.
func each[T any](ctx context.Context, items []T, fn func(context.Context, T) error) error {
	g, group := errgroup.WithContext(ctx)
	g.SetLimit(readers)
	for _, item := range items {
		if group.Err() != nil {
			break
		}
		g.Go(func() error { return fn(group, item) })
	}
	return cmp.Or(g.Wait(), ctx.Err())
}
