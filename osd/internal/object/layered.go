package object

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/capstan-fs/capstan/internal/base/layers"
	"github.com/capstan-fs/capstan/wire"
)

// Access says how work on layers may read data and omaps.
type Access uint8

// The ways.
const (
	InStep  Access = iota // not at all: it fails with ErrWouldWait
	Outside               // outside the core; damage is an UnreadableError
	Salvage               // likewise, but no repair is possible, so damage is copied along
)

// ErrWouldWait ends work on layers that must be repeated outside the core.
var ErrWouldWait = errors.New("the work needs the disk")

// UnreadableError names a damaged object.
type UnreadableError string

func (e UnreadableError) Error() string { return fmt.Sprintf("object %q cannot be read", string(e)) }

// layerStore is a Collection as a layers.Store.
type layerStore struct {
	c      *Collection
	access Access
}

func (s layerStore) prefetch(name string, steps ...wire.ObjOp) {
	if s.access != InStep {
		s.c.store.Prefetch(s.c.pg, name, steps)
	}
}

func (s layerStore) failure(name string, err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, ErrShardsOut):
		return err
	case errors.Is(err, ErrShardsLost):
		return layers.ErrGone
	case s.access == Salvage:
		return layers.ErrLost
	}
	return UnreadableError(name)
}

func (s layerStore) Stat(name string) (size, allocated uint64, exists bool) {
	s.prefetch(name)
	st, exists := s.c.Stat(name)
	return st.Size, st.Allocated, exists
}

func (s layerStore) Xattr(name, key string) ([]byte, bool) {
	s.prefetch(name)
	return s.c.store.Xattr(s.c.pg, name, key)
}

func (s layerStore) Xattrs(name string) []wire.KV      { return s.c.store.Xattrs(s.c.pg, name) }
func (s layerStore) Extents(name string) []wire.Extent { return s.c.store.Extents(s.c.pg, name) }

func (s layerStore) List(after string, limit int) (names []string) {
	for _, o := range s.c.Scan(after, limit) {
		names = append(names, o.Name)
	}
	return names
}

func (s layerStore) Read(name string, off uint64, dst []byte) error {
	if s.access == InStep {
		return ErrWouldWait
	} else if len(dst) == 0 {
		return nil
	}
	_, err := s.c.store.Read(s.c.pg, name, off, dst)
	return s.failure(name, err)
}

func (s layerStore) OmapGet(name string, keys []string) ([]wire.KV, error) {
	if s.access == InStep {
		return nil, ErrWouldWait
	}
	s.prefetch(name, wire.ObjOp{Kind: wire.ObjOmapGet, Keys: keys})
	pairs, err := s.c.store.OmapGet(s.c.pg, name, keys)
	return pairs, s.failure(name, err)
}

func (s layerStore) OmapRange(name, after string, limit int) ([]wire.KV, bool, error) {
	if s.access == InStep {
		return nil, false, ErrWouldWait
	}
	s.prefetch(name, wire.ObjOp{Kind: wire.ObjOmapRange, From: after, Max: uint32(limit)})
	pairs, more, err := s.c.omapRange(name, after, limit, omapAnswer)
	return pairs, more, s.failure(name, err)
}

// Layers returns the objects for package layers.
func (c *Collection) Layers(access Access) layers.Store { return layerStore{c, access} }

// Head returns an object's record of its layers.
func (c *Collection) Head(name string) (layers.Head, error) {
	if b, ok := c.store.Xattr(c.pg, name, layers.HeadXattr); ok {
		return layers.DecodeHead(b)
	}
	return layers.Head{}, nil
}

// ListAt is ObjList in a snapshot, for a job outside the core. Objects that a snapshot has keep their
// heads, so it goes by those.
func (c *Collection) ListAt(m *wire.OSDOp, pgNum uint32) (errno uint32, _ []wire.ObjResult, err error) {
	s, results := c.Layers(Outside), make([]wire.ObjResult, 1)
	errno = c.listIndexes(m.Object, &m.Ops[0], &results[0], nil, pgNum, func(name string) (Stat, bool) {
		h, headErr := layers.HeadOf(s, name)
		err = cmp.Or(err, headErr)
		if m.Other != 0 {
			return Stat{}, h.Differs(m.Snap, m.Other)
		}
		v, viewErr := layers.At(s, name, h, m.Snap)
		if viewErr != nil { // perhaps trimmed between the two reads
			if h, viewErr = layers.HeadOf(s, name); viewErr == nil {
				v, viewErr = layers.At(s, name, h, m.Snap)
			}
		}
		err = cmp.Or(err, viewErr)
		if v == nil {
			return Stat{}, false
		}
		return Stat{Size: v.Size(), Allocated: v.Allocated()}, true
	})
	results[0].DataLen = uint32(len(results[0].Data))
	return errno, results, err
}
