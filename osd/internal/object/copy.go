package object

import (
	"errors"
	"iter"
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

// ErrLarge means that an object cannot be sent in one message.
var ErrLarge = errors.New("its omap is too large to be sent whole")

// MaxOmapCopy is how many bytes of omaps go into one transaction. A transaction must stay far
// below half of the smallest log that a store can have.
func (c *Collection) MaxOmapCopy() uint64 { return 2 * uint64(c.env.OmapPart) }

// copyUpTo reads data, xattrs and about limit bytes of the omap, or only the pairs after a key.
func (c *Collection) copyUpTo(name, after string, limit uint64) (cp wire.ObjCopy, more bool, err error) {
	cp.Name = name
	s, ok := c.Stat(name)
	if !ok {
		cp.Absent = true
		return cp, false, nil
	}
	cp.Version, cp.Size = s.Version, s.Size
	if after == "" {
		c.copyData(&cp)
	}
	size := uint64(0)
	for more = true; more && size < limit; {
		var kvs []wire.KV
		c.prefetchOmap(name, after)
		kvs, more, err = c.omapRange(name, after, scanKeys, limit-size)
		cp.Omap = append(cp.Omap, kvs...)
		size += OmapBytes(kvs)
		var bad BadKey
		switch {
		case errors.As(err, &bad):
			c.rules.noteBadKey(&cp, string(bad))
			after, more = string(bad), true
			continue
		case err != nil:
			return cp, false, err
		}
		more = more && len(kvs) > 0
		if len(kvs) > 0 {
			after = kvs[len(kvs)-1].Key
		}
	}
	return cp, more, nil
}

// copyData reads the data and the xattrs of an object.
func (c *Collection) copyData(cp *wire.ObjCopy) {
	cp.Extents = c.store.Extents(c.pg, cp.Name)
	cp.Xattrs = c.store.Xattrs(c.pg, cp.Name)
	cp.Data = make([]byte, cp.DataLen())
	at := cp.Data
	for _, e := range cp.Extents {
		for off, end := e.Off, e.Off+e.Len; off < end; {
			n := min(readBytes, end-off)
			if _, err := c.store.Read(c.pg, cp.Name, off, at[:n]); err != nil {
				c.readAroundDamage(cp, wire.Extent{Off: off, Len: n}, at[:n])
			}
			off, at = off+n, at[n:]
		}
	}
}

// readAroundDamage reads an extent block by block, and adds the bad blocks to cp.Bad.
func (c *Collection) readAroundDamage(cp *wire.ObjCopy, e wire.Extent, dst []byte) {
	for off := e.Off; off < e.Off+e.Len; {
		n := min(BlockBytes-off%BlockBytes, e.Off+e.Len-off)
		if _, err := c.store.Read(c.pg, cp.Name, off, dst[off-e.Off:][:n]); err != nil {
			clear(dst[off-e.Off:][:n])
			if k := len(cp.Bad) - 1; k >= 0 && cp.Bad[k].Off+cp.Bad[k].Len == off {
				cp.Bad[k].Len += n
			} else {
				cp.Bad = append(cp.Bad, wire.Extent{Off: off, Len: n})
			}
		}
		off += n
	}
}

// Overwrite makes the local object equal to a part of another replica's copy, between the keys
// that the part covers. The first part also replaces data and xattrs. It waits for the disk.
func (c *Collection) Overwrite(m *wire.CopyObj) Change {
	cp := &m.Object
	c.Prefetch(cp.Name)
	t := InstallPart(cp)
	var first []wire.ObjOp
	if m.After == "" {
		t.Muts = Install(cp).Muts // sets the size again after the truncation
		first = append(first, wire.ObjOp{Kind: wire.ObjTruncate})
		for _, kv := range c.store.Xattrs(c.pg, cp.Name) {
			first = append(first, wire.ObjOp{Kind: wire.ObjRmXattr, Key: kv.Key})
		}
	}
	if keys := c.surplusKeys(m); len(keys) > 0 {
		first = append(first, wire.ObjOp{Kind: wire.ObjOmapRemove, Keys: keys})
	}
	t.Muts = append(first, t.Muts...)
	return t
}

// surplusKeys lists the local keys in the range of a part that the part does not have.
func (c *Collection) surplusKeys(m *wire.CopyObj) (keys []string) {
	has := make(map[string]bool, len(m.Object.Omap))
	for _, kv := range m.Object.Omap {
		has[kv.Key] = true
	}
	last, size := LastKey(&m.Object), 0
	for after, more := m.After, true; more && size < c.env.OmapPart; {
		kvs, rest, err := c.scanOmap(m.Object.Name, after)
		var bad BadKey
		if errors.As(err, &bad) {
			kvs, rest = append(slices.Clone(kvs), wire.KV{Key: string(bad)}), true
		} else if err != nil {
			break
		}
		for _, kv := range kvs {
			if m.More && kv.Key > last {
				return keys
			}
			if !has[kv.Key] {
				keys = append(keys, kv.Key)
				size += len(kv.Key)
			}
			after = kv.Key
		}
		more = rest && len(kvs) > 0
	}
	return keys
}

// CopyParts yields the changes that rebuild an object of a PG elsewhere, damage included. The first replaces
// the object, and each has about omapPart bytes of its omap at most. It waits for the disk.
func CopyParts(store Store, pg wire.PGID, name string, omapPart uint64) iter.Seq2[Change, error] {
	c := &Collection{rules: newRules(), store: store, pg: pg}
	return func(yield func(Change, error) bool) {
		install := Install
		for after := ""; ; install = InstallPart {
			cp, more, err := c.copyUpTo(name, after, omapPart)
			if !yield(install(&cp), err) || err != nil || !more {
				return
			}
			after = LastKey(&cp)
		}
	}
}
