package store

import (
	"encoding/binary"
	"slices"
)

// bbolt writes a new copy of each page that an update touches before it frees the old one. So one
// checkpoint that deletes keys beside large values can need as much room as all of meta.db.
//
// On a host without that room, the changes to existing omaps are stored first, in as small parts as
// it takes, and each part reuses the pages of the one before. That is safe: the log is durable, and
// replaying it sets or removes the same keys again, whatever they hold.

// updateMeta stores b, and waits for room on the host if it must.
func (s *Store) updateMeta(b *batch) error { return s.updateMetaWith(b, s.host.waits) }

// updateMetaWith calls retry with the error of an update that cannot be divided further.
func (s *Store) updateMetaWith(b *batch, retry func(error) bool) error {
	if err := s.tryMeta(b); !noRoom(err) {
		return err
	}
	pairs, err := s.takeOldOmapPairs(b)
	if err != nil {
		return err
	}
	whole := func(b *batch) error {
		for {
			if err := s.tryMeta(b); err == nil || !retry(err) {
				return err
			}
		}
	}
	var drops []prefix
	b.drop = slices.DeleteFunc(b.drop, func(p prefix) bool {
		if p.bucket == bktOmap {
			drops = append(drops, p)
		}
		return p.bucket == bktOmap
	})
	err = inParts(drops, func(part []prefix) *batch { return &batch{drop: part} }, s.tryMeta, whole)
	if err == nil {
		err = inParts(pairs, func(part []pair) *batch {
			return &batch{put: map[byte][]pair{bktOmap: part}}
		}, s.tryMeta, whole)
	}
	if err != nil {
		return err
	}
	return whole(b)
}

// tryMeta makes one attempt. If that finds no room, it gives back what the attempt has taken.
func (s *Store) tryMeta(b *batch) error {
	update := s.meta.update
	if s.audit != nil {
		update = s.audit.update
	}
	err := update(b)
	if noRoom(err) {
		if err := s.meta.reclaim(0); err != nil {
			return err
		}
	}
	return err
}

// takeOldOmapPairs removes from b the changes to omaps that meta.db knows, and returns them with the
// removals first. New omaps stay: until b is stored, no object record would lead to their keys.
func (s *Store) takeOldOmapPairs(b *batch) ([]pair, error) {
	newest, err := s.meta.get(bktState, []byte("omap"))
	if err != nil || len(newest) != 8 {
		return nil, err
	}
	var removals, changes []pair
	b.put[bktOmap] = slices.DeleteFunc(b.put[bktOmap], func(p pair) bool {
		switch {
		case omapOf(p.key) > binary.BigEndian.Uint64(newest):
			return false
		case p.val == nil:
			removals = append(removals, p)
		default:
			changes = append(changes, p)
		}
		return true
	})
	return append(removals, changes...), nil
}

// inParts stores items in order. It halves the size of a part whenever try finds no room, and
// leaves a single item to insist.
func inParts[T any](items []T, batchOf func([]T) *batch, try, insist func(*batch) error) error {
	for n := len(items); len(items) > 0; {
		store := try
		if n = min(n, len(items)); n == 1 {
			store = insist
		}
		switch err := store(batchOf(items[:n])); {
		case err == nil:
			items, n = items[n:], n+n/8+1
		case n > 1 && noRoom(err):
			n /= 2
		default:
			return err
		}
	}
	return nil
}
