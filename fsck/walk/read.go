package walk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"syscall"

	"golang.org/x/sync/errgroup"

	"github.com/capstan-fs/capstan/fsck"
	"github.com/capstan-fs/capstan/fsck/internal/extsort"
	"github.com/capstan-fs/capstan/internal/base/checkstate"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

// Objects is the object store. Do runs one vector atomically; errno is the vector's own failure,
// err that nothing answered. Both may be called from several goroutines.
type Objects interface {
	Do(ctx context.Context, obj wire.ObjectID, ops []wire.ObjOp) (errno uint32, res []wire.ObjResult, err error)
	List(ctx context.Context, pool uint32, each func(objs []wire.PGObject, done, total int)) error
}

// Progress tells how far a reading is. Total may still grow.
type Progress func(what string, done, total int)

const readers = 16 // objects read at once

// source says what to read.
type source struct {
	o      Objects
	p      fsck.Params
	prog   Progress
	path   string               // of a subtree; "": everything
	wrecks map[wire.Rank]*wreck // they stand in for the journals of their ranks
	space  *extsort.Space       // counts the temporary files; may be nil
	// unreadable collects the objects that a reading has gone past. If it is nil, they end the reading.
	unreadable map[string]error

	state    *checkstate.State // of a check that can be resumed; may be nil
	skipData bool              // the data pools are not listed
	// conclude, if set, gets the model while the journals are still being followed.
	conclude func(context.Context, *reading, *fsck.Model) error
	// review, if set, is the last step of judge's conclude.
	review func(context.Context, *reading, *fsck.Model, []fsck.Finding) error
}

// reading is one pass over the objects.
type reading struct {
	source
	meta     metaPool
	scratch  *scratch
	journals *journals
	fail     context.CancelCauseFunc
	failure  func() error // the first that fail was called with
	reused   int          // objects that were taken from the state

	mu    sync.Mutex // guards sieve and prog
	sieve *fsck.Sieve
}

// ranksOf are all ranks, the one with the root first.
func ranksOf(p fsck.Params) []fsck.Other {
	return append([]fsck.Other{{Rank: p.Rank, InoRanges: p.InoRanges}}, p.Others...)
}

// read makes a model of the objects as they are, or of a moment while this runs. A *damage
// error says that the journal cannot be read.
func read(ctx context.Context, from source) (m *fsck.Model, lives []life, err error) {
	r := &reading{source: from, meta: metaPool{from.o, from.p.MetaPool}, scratch: &scratch{space: cmp.Or(from.space, &extsort.Space{})}}
	if r.prog == nil {
		r.prog = func(string, int, int) {}
	}
	var tree *subtree
	if r.path != "" {
		if tree, err = newSubtree(ctx, r); err != nil {
			return nil, nil, err
		}
	}
	r.sieve = fsck.NewSieve(r.p, r.scratch.forSieve(ctx, r.p.MemoryBytes, r.prog))
	defer func() { err = errors.Join(err, r.scratch.close()) }()
	var intact []wire.Rank
	var salvaged []*fsck.Salvage
	for _, of := range ranksOf(r.p) {
		if w := r.wrecks[of.Rank]; w != nil {
			salvaged = append(salvaged, &w.Salvage)
		} else {
			intact = append(intact, of.Rank)
		}
	}
	following, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	r.fail = fail
	r.failure = func() error { return context.Cause(following) }
	if r.journals, err = followJournals(following, r.o, r.p, intact, r.scratch, r.fail); err != nil {
		return nil, nil, err
	}
	defer func() { err = errors.Join(err, r.journals.close()) }()
	if err := r.gather(following, tree); err != nil {
		return nil, nil, err
	}
	if r.review == nil {
		r.journals.stop()
	}
	for i, rank := range intact {
		if !r.p.Runs(rank) {
			lives = append(lives, life{rank, r.journals.heads[i].Inc})
		}
	}
	if m, err = r.sieve.Finish(salvaged); err != nil || r.conclude == nil {
		return m, lives, err
	}
	return m, lives, r.conclude(ctx, r, m)
}

// gather gives the sieve all facts. The journals are followed from before the first object is listed
// until after the last is read.
func (r *reading) gather(ctx context.Context, tree *subtree) (err error) {
	if tree != nil {
		err = tree.read(ctx)
	} else {
		err = r.readPools(ctx)
	}
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

func (r *reading) readPools(ctx context.Context) error {
	for i, f := range r.journals.followers {
		r.sieve.Expire(f.tail.rank, r.journals.heads[i].Expire.Pos) // what is trimmed later is no leftover
	}
	if err := r.journals.drain(ctx, r.prog, r.sieve.Entry); err != nil { // damage should show early
		return err
	}
	if err := r.readMetadata(ctx); err != nil {
		return err
	}
	if !r.skipData {
		if err := r.listData(ctx); err != nil {
			return err
		}
	}
	if err := r.journals.advance(ctx); err != nil {
		return err
	}
	return r.journals.drain(ctx, r.prog, r.sieve.Entry)
}

func (r *reading) readMetadata(ctx context.Context) (err error) {
	listed := newListedObjects(r.meta, r.state, r.scratch.space)
	defer func() { err = errors.Join(err, listed.close()) }()
	err = r.list(ctx, "listing metadata", r.p.MetaPool, func(ob wire.PGObject) error {
		r.sieve.MetaObject(ob.Name)
		switch kind, n, rank := mds.MetaObject(ob.Name); {
		case kind == mds.MetaDir || kind == mds.MetaIndex:
			return listed.add(ob)
		case kind == mds.MetaJournal && !r.p.Runs(rank):
			return r.checkReached(rank, n)
		}
		return nil
	})
	if err != nil {
		return err
	}
	done := 0
	err = listed.each(ctx, func(_ context.Context, name string, pages pageReader) error {
		err := pages(func(p page) error { return r.takePage(name, p) })
		r.mu.Lock()
		defer r.mu.Unlock()
		if errors.Is(err, syscall.EIO) && r.unreadable != nil {
			r.unreadable[name], err = err, nil
		}
		done++
		r.prog("reading directories", done, listed.count)
		return err
	})
	r.reused = listed.reused
	return err
}

func (r *reading) listData(ctx context.Context) error {
	for _, pool := range append([]uint32{r.p.DataPool}, r.p.AddedPools...) {
		err := r.list(ctx, "listing data", pool, func(ob wire.PGObject) error {
			r.sieve.DataIn(pool, ob.Name, ob.Size)
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// list passes the objects of a pool to fn, until that or the sieve fails.
func (r *reading) list(ctx context.Context, what string, pool uint32, fn func(wire.PGObject) error) error {
	err := r.o.List(ctx, pool, func(objs []wire.PGObject, done, total int) {
		r.mu.Lock()
		defer r.mu.Unlock()
		for _, ob := range objs {
			if err := cmp.Or(fn(ob), r.sieve.Err()); err != nil {
				r.fail(err)
				return
			}
		}
		r.prog(what, done, total)
	})
	return cmp.Or(err, ctx.Err())
}

// inParallel calls fn for several of the records that drain yields at a time.
func inParallel(ctx context.Context, drain func(func(uint64, []byte) error) error, fn func(ctx context.Context, key uint64, value string) error) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(readers)
	err := drain(func(key uint64, b []byte) error {
		value := string(b)
		g.Go(func() error { return fn(ctx, key, value) })
		return ctx.Err()
	})
	return cmp.Or(g.Wait(), err)
}

// checkReached reports a journal object that lies further past the journal's end than a write can.
func (r *reading) checkReached(rank wire.Rank, index uint64) error {
	for i, f := range r.journals.followers {
		if end := r.journals.ends[i]; f.tail.rank == rank && journal.Pos(index*journal.ObjectBytes) > end+journal.Pos(journal.DefaultLimits.Window()) {
			return &damage{rank, fmt.Errorf("the journal breaks off at position %d, long before %v", end, journalObject(r.p.MetaPool, rank, index))}
		}
	}
	return nil
}

// takePage gives the sieve a part of a directory or index object.
func (r *reading) takePage(object string, p page) error {
	kind, n, _ := mds.MetaObject(object)
	r.mu.Lock()
	defer r.mu.Unlock()
	if kind == mds.MetaIndex {
		for _, kv := range p.pairs {
			r.sieve.IndexKey(object, kv.Key, kv.Val)
		}
		return r.sieve.Err()
	}
	if p.first {
		r.sieve.Header(wire.Ino(n), p.xattrs)
	}
	if p.gone {
		r.sieve.Gone(wire.Ino(n))
	}
	for _, kv := range p.pairs {
		r.sieve.Dentry(wire.Ino(n), kv.Key, kv.Val)
	}
	return r.sieve.Err()
}
