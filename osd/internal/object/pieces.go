package object

import (
	"errors"
	"slices"

	"github.com/capstan-fs/capstan/internal/base/lostdata"
	"github.com/capstan-fs/capstan/wire"
)

// A replica names the blocks and keys that it cannot read, and gets only those from another. So
// two replicas with different bad blocks repair each other, and an object of any size is repaired.

// maxBadKeys limits the keys of one request. The next request names the rest.
const maxBadKeys = 4096

// Unreadable reads an object and lists its damaged blocks and keys.
func (c *Collection) Unreadable(name string) (bad wire.Pieces) {
	if _, ok := c.Stat(name); !ok {
		return bad
	}
	cp := wire.ObjCopy{Name: name}
	c.copyData(&cp)
	bad.Parts = cp.Bad
	for after, more := "", true; more && len(bad.Keys) < maxBadKeys; {
		kvs, rest, err := c.scanOmap(name, after)
		var key BadKey
		if errors.As(err, &key) {
			after = string(key)
			bad.Keys = append(bad.Keys, after)
			continue
		}
		if more = err == nil && rest && len(kvs) > 0; more {
			after = kvs[len(kvs)-1].Key
		}
	}
	return bad
}

// pieces reads those of the wanted blocks and keys that are readable here.
func (c *Collection) pieces(name string, want wire.Pieces) (cp wire.ObjCopy) {
	cp.Name = name
	st, ok := c.Stat(name)
	if !ok {
		cp.Absent = true
		return cp
	}
	cp.Version, cp.Size = st.Version, st.Size
	if value, ok := c.store.Xattr(c.pg, name, HistoryXattr); ok {
		cp.Xattrs = []wire.KV{{Key: HistoryXattr, Val: value}}
	}
	var b [BlockBytes]byte
	for _, e := range want.Parts {
		for off := e.Off; off < min(e.Off+e.Len, st.Size) && len(cp.Data) < wire.MaxObjectBytes; off += BlockBytes {
			if n, err := c.store.Read(c.pg, name, off, b[:]); err == nil && n > 0 {
				addData(&cp, off, b[:n])
			}
		}
	}
	size := uint64(0)
	for _, k := range want.Keys {
		if size >= c.MaxOmapCopy() {
			break // the other replica asks for the rest
		}
		keys := []string{k}
		c.store.Prefetch(c.pg, name, []wire.ObjOp{{Kind: wire.ObjOmapGet, Keys: keys}})
		if kvs, err := c.store.OmapGet(c.pg, name, keys); err == nil {
			cp.Omap = append(cp.Omap, kvs...)
			size += OmapBytes(kvs)
		}
	}
	return cp
}

// Covers reports whether all of some pieces are among others.
func Covers(all, some wire.Pieces) bool {
	parts := lostdata.Ranges(nil).Union(all.Parts).Blocks()
	keys := slices.Sorted(slices.Values(all.Keys))
	isNew := func(key string) bool {
		_, found := slices.BinarySearch(keys, key)
		return !found
	}
	return parts.Union(some.Parts).Bytes() == parts.Bytes() && !slices.ContainsFunc(some.Keys, isNew)
}

// HasPieces reports whether a copy of pieces contains anything.
func HasPieces(cp *wire.ObjCopy) bool { return len(cp.Extents)+len(cp.Omap) > 0 }

// Patch returns the change that writes pieces into the local object. It returns false if there
// are none that fit, or they would build on damaged bytes.
func (c *Collection) Patch(cp *wire.ObjCopy) (Change, bool) {
	st, ok := c.Stat(cp.Name)
	if !ok || cp.Absent {
		return Change{}, false
	}
	if !c.rules.fitsVersion(st, cp) {
		cp = c.provenPieces(st, cp)
	}
	if !HasPieces(cp) {
		return Change{}, false
	}
	t := InstallPart(cp)
	return t, !c.Damaged(&t)
}
