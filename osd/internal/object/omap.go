package object

import "github.com/capstan-fs/capstan/wire"

// omapStep is how many pairs are read at a time. Each may be as large as the xattrs of a file.
const omapStep = 256

// omapRange returns up to max pairs and about limit bytes. The last pair may exceed the limit.
func (c *Collection) omapRange(name, after string, max int, limit uint64) (kvs []wire.KV, more bool, err error) {
	for size := uint64(0); ; {
		var got []wire.KV
		got, more, err = c.store.OmapRange(c.pg, name, after, min(omapStep, max-len(kvs)))
		n := pairsIn(got, limit-size)
		kvs = append(kvs, got[:n]...)
		size += OmapBytes(got[:n])
		switch {
		case n < len(got):
			return kvs, true, nil
		case err != nil || !more || n == 0 || len(kvs) >= max || size >= limit:
			return kvs, more, err
		}
		after = got[n-1].Key
	}
}

// omapGet returns about limit bytes of pairs. With more, it has not looked at the keys after that
// of the last pair.
func (c *Collection) omapGet(name string, keys []string, limit uint64) (kvs []wire.KV, more bool, err error) {
	for size := uint64(0); len(keys) > 0; {
		part := keys[:min(len(keys), omapStep)]
		got, err := c.store.OmapGet(c.pg, name, part)
		if err != nil {
			return nil, false, err
		}
		n := pairsIn(got, limit-size)
		kvs = append(kvs, got[:n]...)
		size += OmapBytes(got[:n])
		keys = keys[len(part):]
		if size >= limit {
			return kvs, n < len(got) || len(keys) > 0, nil
		}
	}
	return kvs, false, nil
}

// pairsIn counts the leading pairs that reach limit bytes.
func pairsIn(kvs []wire.KV, limit uint64) int {
	size := uint64(0)
	for i := range kvs {
		if size += OmapBytes(kvs[i : i+1]); size >= limit {
			return i + 1
		}
	}
	return len(kvs)
}

// OmapBytes estimates the encoded size of pairs.
func OmapBytes(kvs []wire.KV) (n uint64) {
	for i := range kvs {
		n += uint64(len(kvs[i].Key) + len(kvs[i].Val) + 16)
	}
	return n
}

// LastKey is the last omap key of a copy, readable or not.
func LastKey(c *wire.ObjCopy) (k string) {
	if n := len(c.Omap); n > 0 {
		k = c.Omap[n-1].Key
	}
	if n := len(c.BadKeys); n > 0 {
		k = max(k, c.BadKeys[n-1])
	}
	return k
}
