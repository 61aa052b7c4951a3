package walk

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/capstan-fs/capstan/fsck"
	"github.com/capstan-fs/capstan/fsck/internal/extsort"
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

const (
	readers   = 16                     // objects read at once
	pageKeys  = 2048                   // of one read of a directory
	tailEvery = 200 * time.Millisecond // the journal is followed so often: a rank keeps it for many MiB
)

// reading is one pass over all objects.
type reading struct {
	o    Objects
	p    fsck.Params
	prog Progress

	mu    sync.Mutex
	m     *fsck.Model
	later deferred
	ts    []*tail // of each rank
}

// ranksOf are all ranks, the one with the root first.
func ranksOf(p fsck.Params) []fsck.Other {
	return append([]fsck.Other{{Rank: p.Rank, InoRanges: p.InoRanges}}, p.Others...)
}

// read makes a model of the objects as they are, or of a moment while this runs. A *damage
// error says that the journal cannot be read. Wrecks stand in for the journals of their ranks.
func read(ctx context.Context, o Objects, p fsck.Params, prog Progress, wrecks map[wire.Rank]*wreck) (_ *fsck.Model, _ []life, err error) {
	r := &reading{o: o, p: p, prog: prog, m: fsck.New(p), later: deferred{Sorter: extsort.New(sortBytes)}}
	defer func() { err = errors.Join(err, r.later.Close()) }()
	if r.prog == nil {
		r.prog = func(string, int, int) {}
	}
	var lives []life
	for _, of := range ranksOf(p) {
		if wrecks[of.Rank] != nil {
			continue
		}
		t := &tail{o: o, pool: p.MetaPool, rank: of.Rank, live: p.Live, each: func(e *mds.EntryRecord) error {
			r.mu.Lock()
			defer r.mu.Unlock()
			return r.m.Entry(of.Rank, e)
		}}
		if err := t.begin(ctx); err != nil {
			return nil, nil, err
		}
		r.ts = append(r.ts, t)
		lives = append(lives, life{of.Rank, t.head.Inc})
	}
	if err := r.follow(ctx); err != nil {
		return nil, nil, err
	}
	for _, t := range r.ts {
		r.m.Expire(t.rank, t.head.Expire.Pos) // before the listing: what is trimmed after it is no leftover
	}
	var names []string
	var cutOff error
	err = o.List(ctx, p.MetaPool, func(objs []wire.PGObject, done, total int) {
		r.mu.Lock()
		defer r.mu.Unlock()
		for _, ob := range objs {
			r.m.MetaObject(ob.Name)
			if k, n, rank := mds.MetaObject(ob.Name); k == mds.MetaDir || k == mds.MetaIndex {
				names = append(names, ob.Name)
			} else if k == mds.MetaJournal && !p.Live && cutOff == nil {
				cutOff = r.checkReached(rank, n)
			}
		}
		r.prog("listing metadata", done, total)
	})
	if err = cmp.Or(err, cutOff); err != nil {
		return nil, nil, err
	}
	if err := r.meanwhile(ctx, func(ctx context.Context) error { return r.objects(ctx, names) }); err != nil {
		return nil, nil, err
	}
	for _, pool := range append([]uint32{p.DataPool}, p.AddedPools...) {
		err = r.meanwhile(ctx, func(ctx context.Context) error {
			return o.List(ctx, pool, func(objs []wire.PGObject, done, total int) {
				r.mu.Lock()
				defer r.mu.Unlock()
				for _, ob := range objs {
					if ino, index, ok := mds.DataObjectParts(ob.Name); ok {
						r.later.block(ino, fsck.Block{Index: index, Size: ob.Size, Pool: pool})
					} else {
						r.m.DataIn(pool, ob.Name, ob.Size)
					}
				}
				r.prog("listing data", done, total)
			})
		})
		if err != nil {
			return nil, nil, err
		}
	}
	if err := r.follow(ctx); err != nil {
		return nil, nil, err
	}
	for _, of := range ranksOf(p) {
		if w := wrecks[of.Rank]; w != nil {
			if err := r.m.AddSalvage(&w.Salvage); err != nil {
				return nil, nil, err
			}
		}
	}
	return r.m, lives, r.later.into(r.m)
}

// checkReached reports a journal object that lies further past the journal's end than a write can.
func (r *reading) checkReached(rank wire.Rank, index uint64) error {
	for _, t := range r.ts {
		if t.rank == rank && journal.Pos(index*journal.ObjectBytes) > t.mark.Pos+journal.Pos(journal.DefaultLimits.Window()) {
			return &damage{rank, fmt.Errorf("the journal breaks off at position %d, long before %v", t.mark.Pos, journalObject(t.pool, rank, index))}
		}
	}
	return nil
}

// pair takes a pair of a directory or index object.
func (r *reading) pair(object string, kind mds.MetaObjectKind, dir wire.Ino, kv wire.KV) {
	x := fsck.StoredDentry{Dir: dir, Key: kv.Key, Val: kv.Val}
	if kind == mds.MetaDir {
		if ino, ok := x.Deferrable(); ok {
			r.later.dentry(ino, x)
		} else {
			r.m.Dentry(dir, kv.Key, bytes.Clone(kv.Val)) // a record could otherwise pin its whole page
		}
	} else if ino, ok := fsck.IndexedIno(object, kv.Key); ok {
		r.later.index(ino, kv.Val)
	} else {
		r.m.IndexKey(object, kv.Key, kv.Val)
	}
}

// follow reads what was appended to the journals since.
func (r *reading) follow(ctx context.Context) error {
	for _, t := range r.ts {
		if err := t.follow(ctx); err != nil {
			return err
		}
	}
	return nil
}

// meanwhile follows the journal while work runs.
func (r *reading) meanwhile(ctx context.Context, work func(ctx context.Context) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	done := make(chan error, 1)
	go func() { done <- work(ctx) }()
	tick := time.NewTicker(tailEvery)
	defer tick.Stop()
	for {
		select {
		case err := <-done:
			return err
		case <-tick.C:
			if err := r.follow(ctx); err != nil {
				cancel()
				return errors.Join(err, ignoreCanceled(<-done))
			}
		}
	}
}

func ignoreCanceled(err error) error {
	if errors.Is(err, context.Canceled) {
		return nil
	}
	return err
}

// objects reads directories and index objects.
func (r *reading) objects(ctx context.Context, names []string) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(readers)
	done := 0
	for _, name := range names {
		if ctx.Err() != nil {
			break
		}
		g.Go(func() error {
			kind, n, _ := mds.MetaObject(name)
			err := r.object(ctx, name, kind, wire.Ino(n))
			r.mu.Lock()
			defer r.mu.Unlock()
			done++
			r.prog("reading directories", done, len(names))
			return err
		})
	}
	return g.Wait()
}

// object reads one of them page by page. The pages show different moments, as the objects do:
// the journal's records are newer than what moved between them.
func (r *reading) object(ctx context.Context, name string, kind mds.MetaObjectKind, ino wire.Ino) error {
	obj := wire.ObjectID{Pool: r.p.MetaPool, Name: name}
	from := ""
	for round := 0; ; round++ {
		ops := []wire.ObjOp{{Kind: wire.ObjOmapRange, From: from, Max: pageKeys}}
		if round == 0 {
			ops = append(ops, wire.ObjOp{Kind: wire.ObjGetXattrs})
		}
		e, res, err := r.o.Do(ctx, obj, ops)
		switch {
		case err != nil:
			return fmt.Errorf("read %v: %w", obj, err)
		case syscall.Errno(e) == syscall.ENOENT:
			r.mu.Lock()
			defer r.mu.Unlock()
			if kind == mds.MetaDir {
				r.m.Gone(ino)
			}
			return nil
		case e != 0:
			return fmt.Errorf("read %v: %w", obj, syscall.Errno(e))
		case len(res) != len(ops):
			return fmt.Errorf("read %v: %d answers to %d steps", obj, len(res), len(ops))
		}
		r.mu.Lock()
		if round == 0 && kind == mds.MetaDir {
			r.m.Header(ino, res[1].Pairs)
		}
		last := from
		for _, kv := range res[0].Pairs {
			last = kv.Key
			r.pair(name, kind, ino, kv)
		}
		r.mu.Unlock()
		if !res[0].More || last == from {
			return nil
		}
		from = last
	}
}
