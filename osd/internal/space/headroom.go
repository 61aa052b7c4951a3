package space

// A thinStore shares its disk with others, so its Space can shrink at any time. The OSD grants only
// what such a store has set aside, and takes granted writes and journal writes against that
// headroom however full Space says it is.
type thinStore interface {
	// SetAside replaces the amount that is kept for grants, and returns how much of it there is.
	SetAside(n uint64) uint64
	// Headroom returns what is left of that and of a margin, and the store's nominal size.
	Headroom() (bytes, size uint64)
	// BlockSpace is Space without the store's database.
	BlockSpace() (total, used uint64)
}

// minHeadroom is left for the entries in flight when a member reports that it takes no more.
const minHeadroom = 2 << 20

func (t *Tracker) setAside(n uint64) uint64 {
	if s, ok := t.store.(thinStore); ok {
		return s.SetAside(n)
	}
	return n
}

// blockSpace decides on granted writes and journal writes. A database that has grown into the
// reserve, or that was never counted before an upgrade, must not stop the deletes that shrink it.
func (t *Tracker) blockSpace() (total, used uint64) {
	if s, ok := t.store.(thinStore); ok {
		return s.BlockSpace()
	}
	return t.store.Space()
}

// storeHeadroom never reaches into the ranks' reserve of the nominal size.
func (t *Tracker) storeHeadroom(used uint64) uint64 {
	s, ok := t.store.(thinStore)
	if !ok {
		return 0
	}
	bytes, size := s.Headroom()
	return min(bytes, excess(dataLimit(size), used))
}
