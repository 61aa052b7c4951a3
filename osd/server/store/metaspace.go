package store

import "github.com/capstan-fs/capstan/osd"

// Space is the store's size, or what its host's file system lets it be, and what is taken or
// promised of it. Both data and meta.db count.
func (s *Store) Space() (total, used uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	unstored := s.metaGrowth.queued + s.metaGrowth.storing
	meta, room := s.meta.liveBytes()+unstored, s.host.room()
	if !s.host.metaOnly {
		return s.space(meta, excess(room, unstored))
	}
	// The host has only meta.db. Once that has half of its room, the store's own ratio of data to
	// metadata says better how much more fits.
	metaRoom, ratio := excess(room/dataPerMetaByte, unstored), uint64(dataPerMetaByte)
	if meta > metaRoom {
		ratio = min(ratio, 1+s.usedBlocks()*BlockBytes/meta)
	}
	return s.space(meta, metaRoom*ratio)
}

// BlockSpace is Space without meta.db.
func (s *Store) BlockSpace() (total, used uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.space(0, s.host.room())
}

func (s *Store) usedBlocks() uint64 { return s.alloc.total - 1 - s.avail() - s.ahead }

// space counts meta bytes beside the blocks, on a host with that much room. Caller holds mu.
func (s *Store) space(meta, room uint64) (total, used uint64) {
	total, used = (s.alloc.total-1)*BlockBytes, s.usedBlocks()*BlockBytes+meta
	if room = excess(room, s.unwrittenBytes()); room < excess(total, used) {
		if room == 0 {
			used = max(used, BlockBytes) // a total of 0 would mean no limit
		}
		return used + room, used
	}
	// Freed blocks count as free: a transaction that needs them waits for a checkpoint (admit).
	return total, min(total, excess(used, (s.nfreed+s.freeing)*BlockBytes))
}

func (s *Store) unwrittenBytes() uint64 { return uint64(s.dirtyBufs*BlockBytes + s.aloft) }

// metaGrowth is the most that transactions will add to meta.db which no checkpoint has stored yet.
type metaGrowth struct {
	queued  uint64
	storing uint64 // by the checkpoint under way
}

func (g *metaGrowth) add(t *osd.Txn) {
	for i := range t.Objs {
		for k := range t.Objs[i].Muts {
			for _, pair := range t.Objs[i].Muts[k].Pairs {
				g.queued += uint64(len(pair.Key) + len(pair.Val))
			}
		}
	}
}

// shortHostBytes is how much a store lets change between checkpoints while its host has no room.
const shortHostBytes = 2 << 20

// dirtyKeyLimit is the number of changed keys that starts a checkpoint. Each may need a new page
// before its old one is free, so a host without room gets smaller checkpoints.
func (s *Store) dirtyKeyLimit() int {
	if s.host.short() {
		return min(s.o.DirtyObjects, shortHostBytes/BlockBytes)
	}
	return s.o.DirtyObjects
}

// spaceWantsCheckpoint reports whether a checkpoint would bring back space that matters, or
// correct an estimate that does. Caller holds mu.
func (s *Store) spaceWantsCheckpoint() bool {
	return s.metaGrowth.queued > max(s.alloc.total*BlockBytes/64, shortHostBytes) ||
		s.host.short() && s.metaGrowth.queued+s.nfreed*BlockBytes > shortHostBytes
}

// reclaimMeta returns free pages of meta.db to the host. A busy store keeps more of them, since its
// next checkpoints would use them again.
func (s *Store) reclaimMeta() error {
	s.mu.Lock()
	meta, resting := s.meta, s.idle > 0
	s.mu.Unlock()
	least := max(64<<20, meta.liveBytes()/8)
	s.host.room()
	if s.host.short() {
		least = 2 * shortHostBytes
	} else if resting {
		least = 16 << 20
	}
	return meta.reclaim(least)
}
