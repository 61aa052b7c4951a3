package object

import (
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

// A pair's checksum covers its key too. If a sound replica lacks a key that another reports as bad,
// the key itself has changed, and nobody knows which pair is missing. The range between its neighbours
// would not do, since keys may have been added there. So the whole object is sent.

// wholeForChangedKey returns the answer to a request for pieces, if they name such a key. Its Err is
// ErrLarge if only a scrub can send the object.
func (c *Collection) wholeForChangedKey(w Want) (Loaded, bool) {
	absent := func(key string) bool {
		keys := []string{key}
		c.store.Prefetch(c.pg, w.Name, []wire.ObjOp{{Kind: wire.ObjOmapGet, Keys: keys}})
		kvs, err := c.store.OmapGet(c.pg, w.Name, keys)
		return err == nil && len(kvs) == 0
	}
	if !slices.ContainsFunc(w.Pieces.Keys, absent) {
		return Loaded{}, false
	}
	l := c.Read(Want{Name: w.Name})
	return l, !l.Absent && !l.Damaged()
}
