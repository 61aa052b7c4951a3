package ino32

import "slices"

const (
	// Cookies below exact are their own offsets. Those are the row numbers of dots and of snapshots.
	exact = 1 << 29
	// Any other is a hash of 62 bits, and its offset has the upper 30. The rest of the range is for names that share those.
	droppedBits = 32
	lastPrefix  = 1<<30 - 1
)

type position struct{ offset, cookie uint64 }

// Offsets numbers the entries of one open directory. Names whose cookies begin alike get consecutive offsets, so it
// remembers those of the last reply, where the next one begins. The zero value is ready for use.
type Offsets struct{ last []position }

// Resume begins a reply, and returns the cookie for its offset. An offset of an earlier reply, as from seekdir(3),
// leads behind all names whose cookies begin alike.
func (o *Offsets) Resume(offset uint64) (cookie uint64) {
	switch i := slices.IndexFunc(o.last, func(p position) bool { return p.offset == offset }); {
	case i >= 0:
		cookie = o.last[i].cookie
	case offset < exact:
		cookie = offset
	default:
		cookie = (min(offset-exact, lastPrefix)+1)<<droppedBits - 1
	}
	o.last = append(o.last[:0], position{offset, cookie})
	return cookie
}

// Next returns the offset of the reply's next entry.
func (o *Offsets) Next(cookie uint64) (offset uint64) {
	offset = cookie
	if cookie >= exact {
		offset = max(exact+cookie>>droppedBits, o.last[len(o.last)-1].offset+1)
	}
	o.last = append(o.last, position{offset, cookie})
	return offset
}
