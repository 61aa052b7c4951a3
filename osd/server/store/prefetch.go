package store

import (
	"bytes"
	"slices"

	"github.com/capstan-fs/capstan/osd"
	"github.com/capstan-fs/capstan/wire"
)

// The store's other methods read meta.db, and the bases of partial writes, while they hold mu.
// These methods make the same reads first without mu, so that everybody else continues while the
// disk seeks. They ignore errors, which the read that follows meets again and reports.

var _ osd.Prefetcher = (*Store)(nil)

// prefetchBytes limits one scan of meta.db. It is about what one reply holds.
const prefetchBytes = 4 << 20

// Prefetch implements osd.Prefetcher.
func (s *Store) Prefetch(pg wire.PGID, name string, steps []wire.ObjOp) {
	s.mu.Lock()
	s.prefetchBitmaps()
	o := s.prefetchRecord(pg, name)
	if o == nil || !o.exists {
		s.mu.Unlock()
		return
	}
	omap, bases := o.omap, s.basesOf(o, steps)
	s.mu.Unlock()

	// The blocks may be freed and reused meanwhile. Their content is not used.
	for _, phys := range bases {
		var b [1]byte
		_, _ = s.data.f.ReadAt(b[:], int64(phys)*BlockBytes)
	}
	for i := 0; i < len(steps) && omap != 0; i++ {
		switch step := &steps[i]; step.Kind {
		case wire.ObjOmapRange:
			s.prefetchRange(bktOmap, omapKey(omap, ""), step.From, int(step.Max))
		case wire.ObjOmapGet:
			for _, key := range step.Keys {
				_, _ = s.meta.get(bktOmap, omapKey(omap, key))
			}
		}
	}
}

// prefetchRecord is peek, but releases mu while it reads. It returns nil if it fails, or if
// meta.db has changed meanwhile. Caller holds mu.
func (s *Store) prefetchRecord(pg wire.PGID, name string) *object {
	p := s.pgs[pg]
	if p == nil || s.closing {
		return nil
	}
	if o := p.objs[name]; o != nil {
		return o
	}
	generation, places := s.metaGeneration, p.placesOf(name)
	s.mu.Unlock()
	o := &object{pg: p, name: name}
	err := places.read(s.meta, o)
	s.mu.Lock()
	// An object that was changed meanwhile stays in p.objs until the generation changes.
	if err != nil || s.metaGeneration != generation || s.pgs[pg] != p || p.objs[name] != nil {
		return nil
	}
	s.remember(o)
	return o
}

// basesOf lists the stored blocks that steps overwrite in part, and those that they read while
// they write. Caller holds mu.
func (s *Store) basesOf(o *object, steps []wire.ObjOp) (blocks []uint64) {
	edge := func(off uint64) {
		if off%BlockBytes == 0 || off >= MaxObjectBytes {
			return
		}
		i := uint32(off / BlockBytes)
		if phys := o.ref(i).phys; phys != 0 && o.bufs[i] == nil && !slices.Contains(blocks, phys) {
			blocks = append(blocks, phys)
		}
	}
	for i := range steps {
		switch step := &steps[i]; step.Kind {
		case wire.ObjWrite, wire.ObjZero:
			edge(step.Off)
			if end := step.Off + max(step.Len, uint64(step.DataLen)); end < o.size {
				edge(end)
			}
		case wire.ObjAppend:
			edge(o.size)
		case wire.ObjTruncate:
			edge(step.Off)
		}
	}
	if slices.ContainsFunc(steps, func(step wire.ObjOp) bool { return step.Kind.Mutates() }) {
		blocks = append(blocks, o.blocksRead(steps)...)
	}
	return blocks
}

// PrefetchList implements osd.Prefetcher.
func (s *Store) PrefetchList(pg wire.PGID, after string, max int) {
	var ranges []keyRange
	s.mu.Lock()
	if p := s.pgs[pg]; p != nil {
		ranges = p.rangesAfter(after)
	}
	s.mu.Unlock()
	for _, r := range ranges {
		s.prefetchRange(bktObj, pgKey(r.under), r.after, max*r.sharers)
	}
}

// prefetchRange reads up to n values whose keys have a prefix, after the given rest of a key.
func (s *Store) prefetchRange(bucket byte, prefix []byte, after string, n int) {
	size := 0
	_ = s.meta.scan(bucket, slices.Concat(prefix, []byte(after), []byte{0}), func(k, v []byte) bool {
		n, size = n-1, size+len(v)
		return n >= 0 && size < prefetchBytes && bytes.HasPrefix(k, prefix)
	})
}

// AwaitRoom implements osd.Prefetcher. It waits for one checkpoint at most, so that clients who
// keep the store busy do not stop background work.
func (s *Store) AwaitRoom() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for count := s.ckptCount; s.behind() && s.ckptCount == count && s.failed == nil && !s.closing; {
		s.askCheckpoint()
		s.room.Wait()
	}
}

// behind reports whether Submit is half way to waiting for a checkpoint. Caller holds mu.
func (s *Store) behind() bool {
	return s.dirtyKeys > 2*s.dirtyKeyLimit() || (s.dirtyBufs+len(s.frozen))*BlockBytes > s.o.DirtyBytes/4*3 ||
		s.logRoom() < s.wal.ring.Size/4
}
