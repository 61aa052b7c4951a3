package walk

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"syscall"

	"github.com/capstan-fs/capstan/fsck"
	"github.com/capstan-fs/capstan/fsck/internal/guess"
	"github.com/capstan-fs/capstan/internal/base/lostdata"
	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

// gatherEvidence completes that of files whose objects are known.
func (l *live) gatherEvidence(ctx context.Context, files map[wire.Ino]*guess.Evidence) error {
	if len(files) == 0 {
		return nil
	}
	holdsLost, err := l.findClones(ctx, files)
	if err != nil {
		return err
	}
	return each(ctx, slices.Collect(maps.Keys(files)), func(ctx context.Context, ino wire.Ino) (err error) {
		e := files[ino]
		e.HoldsLost = holdsLost
		e.PoolLost = slices.ContainsFunc(e.Objects, func(o guess.Object) bool { return l.losses.inPool(o.Pool) })
		if len(e.Objects) == 1 && e.Objects[0].Size > wire.MinStripeUnit {
			e.Holes, err = l.hasHoles(ctx, ino, e.Objects[0])
		}
		return err
	})
}

// findClones reads all holds, also those on snapshots that the table has lost.
func (l *live) findClones(ctx context.Context, files map[wire.Ino]*guess.Evidence) (holdsLost bool, _ error) {
	var mu sync.Mutex
	var objects []string
	err := l.Objects.List(ctx, l.p.MetaPool, func(objs []wire.PGObject, _, _ int) {
		mu.Lock()
		defer mu.Unlock()
		for _, o := range objs {
			if mds.IsSnapshotObject(o.Name) && o.Name != mds.SnapshotTable {
				objects = append(objects, o.Name)
			}
		}
	})
	if err != nil {
		return false, err
	}
	byKey := map[string]*guess.Evidence{}
	for ino, e := range files {
		_, key := mds.HoldPlace(0, ino)
		byKey[key] = e
	}
	holdsLost = l.p.Snapshots && l.losses.inPool(l.p.MetaPool)
	for _, name := range objects {
		err := metaPool{l.Objects, l.p.MetaPool}.pages(ctx, name, func(p page) error {
			for _, kv := range p.pairs {
				if e := byKey[kv.Key]; e != nil {
					e.Clone = true
				}
			}
			return nil
		})
		if errors.Is(err, syscall.EIO) {
			holdsLost = true
		} else if err != nil {
			return false, err
		}
	}
	return holdsLost, nil
}

// hasHoles is also true of an object that cannot tell.
func (l *live) hasHoles(ctx context.Context, ino wire.Ino, o guess.Object) (bool, error) {
	obj := wire.DataObject(o.Pool, ino, o.Index)
	errno, res, err := l.Objects.Do(ctx, obj, []wire.ObjOp{{Kind: wire.ObjExtents, Len: o.Size}})
	if err != nil {
		return false, fmt.Errorf("list the extents of %v: %w", obj, err)
	}
	if errno != 0 {
		return true, nil
	}
	extents, err := wire.Extents(res[0].Data)
	return len(lostdata.Holes(extents, o.Size)) > 0, err
}

// markGuesses marks the doubtful ones among the files that an offline repair has made of their objects.
func (l *live) markGuesses(ctx context.Context, m *fsck.Model) error {
	files := map[wire.Ino]*guess.Evidence{}
	for in, blocks := range m.Guessed {
		e := &guess.Evidence{Inherited: mds.LayoutOf(in)}
		for _, b := range blocks {
			e.Objects = append(e.Objects, guess.Object(b))
		}
		files[in.Ino] = e
	}
	if err := l.gatherEvidence(ctx, files); err != nil {
		return err
	}
	for in := range m.Guessed {
		guess.SetDoubt(in, files[in.Ino].Doubt())
	}
	return nil
}
