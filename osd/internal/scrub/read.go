package scrub

import "github.com/capstan-fs/capstan/wire"

// These functions run outside the core.

// chunk is the primary's objects in a range of names.
type chunk struct {
	objs  []wire.ScrubObj
	upto  string
	end   bool
	bytes uint64 // read by a deep scrub
}

// readChunk reads the objects after a name, until the chunk is full.
func readChunk(objects Objects, after string, deep bool) (c chunk) {
	names := objects.Scan(after, chunkNames)
	for _, n := range names {
		if c.bytes >= chunkBytes {
			return c
		}
		c.upto = n.Name
		if o, ok := inspect(objects, n.Name, deep); ok {
			c.objs = append(c.objs, o)
			if deep {
				c.bytes += o.Size
			}
		}
	}
	c.end = len(names) < chunkNames
	return c
}

func inspectAll(objects Objects, names []string, deep bool) (objs []wire.ScrubObj) {
	for _, name := range names {
		if o, ok := inspect(objects, name, deep); ok {
			objs = append(objs, o)
		}
	}
	return objs
}

// readRange reads a member's objects in the range of a request.
func readRange(objects Objects, m *wire.ScrubReq) (objs []wire.ScrubObj) {
	for after := m.After; ; {
		names := objects.Scan(after, chunkNames)
		for _, n := range names {
			if after = n.Name; !m.End && after > m.Upto {
				return objs
			}
			if o, ok := inspect(objects, n.Name, m.Deep); ok {
				objs = append(objs, o)
			}
		}
		if len(names) < chunkNames {
			return objs
		}
	}
}

// inspect describes the local copy of an object, if there is one.
func inspect(objects Objects, name string, deep bool) (wire.ScrubObj, bool) {
	objects.Prefetch(name)
	st, ok := objects.Stat(name)
	o := wire.ScrubObj{Name: name, Version: st.Version, Size: st.Size}
	if ok && deep {
		digest, err := objects.Digest(name, st.Size)
		o.Digest, o.Bad = digest, err != nil
	}
	if o.Bad {
		o.Lacks = objects.Unreadable(name)
	}
	return o, ok
}
