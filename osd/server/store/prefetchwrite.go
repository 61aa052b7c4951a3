package store

import "github.com/capstan-fs/capstan/wire"

// maxBlocksRead covers what a vector that writes may read: it fails after 64 KiB.
const maxBlocksRead = 64

// blocksRead lists the first stored blocks that steps read. Caller holds mu.
func (o *object) blocksRead(steps []wire.ObjOp) (blocks []uint64) {
	left := maxBlocksRead
	for i := range steps {
		step := &steps[i]
		if step.Kind != wire.ObjRead || step.Off >= o.size {
			continue
		}
		end := min(blocksOf(step.Off+min(step.Len, o.size-step.Off)), uint64(len(o.refs)))
		for b := step.Off / BlockBytes; b < end && left > 0; b, left = b+1, left-1 {
			if phys := o.refs[b].phys; phys != 0 {
				blocks = append(blocks, phys)
			}
		}
	}
	return blocks
}

// prefetchGroups is how many groups with room an allocation may look at, and one to spare.
const prefetchGroups = largeLook*chunkBlocks/groupBlocks + 2

// prefetchBitmaps reads the bitmaps that the next allocations will need, whenever a cursor has
// entered another group. Caller holds mu, which is released meanwhile.
func (s *Store) prefetchBitmaps() {
	groups := s.alloc.groupsAhead()
	if len(groups) == 0 || s.closing {
		return
	}
	s.mu.Unlock()
	defer s.mu.Lock()
	for _, index := range groups {
		_, _ = s.meta.get(bktSummary, summaryKey(keyBitmap, index))
	}
}

// groupsAhead lists the groups after each cursor that has moved whose bitmaps are not in memory.
func (a *allocator) groupsAhead() (groups []uint64) {
	for k, cursor := range a.cursor {
		first := cursor / groupBlocks
		if a.warmed[k] == first+1 {
			continue
		}
		a.warmed[k] = first + 1
		n := uint64(len(a.counts))
		for i, left := first, prefetchGroups; i < first+n && left > 0; i++ {
			count := a.counts[i%n]
			if count == groupBlocks {
				continue
			}
			left--
			if count > 0 && a.groups[i%n] == nil {
				groups = append(groups, i%n)
			}
		}
	}
	return groups
}
