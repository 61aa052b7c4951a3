package osdsim

import (
	"errors"
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/osd"
	"github.com/capstan-fs/capstan/wire"
)

// piece is the unit of damage: an omap key of an object, or else its block at off.
type piece struct {
	object string
	off    uint64
	key    string
}

func (p piece) String() string {
	if p.key != "" {
		return fmt.Sprintf("the key %q of %s", p.key, p.object)
	}
	return fmt.Sprintf("the block at %d of %s", p.off, p.object)
}

// ofHead names the same piece of a layer's live object.
func (p piece) ofHead() piece {
	_, p.object = wire.ParseLayer(p.object)
	return p
}

// goodIn reports whether a store can read the piece in a version of its object.
func (p piece) goodIn(s *osd.MemStore, v wire.Version) bool {
	return slices.ContainsFunc(s.PGs(), func(pg wire.PGID) bool {
		if st, exists := s.Stat(pg, p.object); !exists || st.Version != v {
			return false
		}
		if p.key != "" {
			kvs, err := s.OmapGet(pg, p.object, []string{p.key})
			return err == nil && len(kvs) == 1
		}
		_, err := s.Read(pg, p.object, p.off, make([]byte, 1))
		return err == nil
	})
}

// versionIn returns that of an object in any PG of a store.
func versionIn(s *osd.MemStore, name string) wire.Version {
	for _, pg := range s.PGs() {
		if st, exists := s.Stat(pg, name); exists {
			return st.Version
		}
	}
	return wire.Version{}
}

// hasData reports whether off is in no hole. Holes cannot rot.
func hasData(s *osd.MemStore, pg wire.PGID, name string, off uint64) bool {
	return slices.ContainsFunc(s.Extents(pg, name), func(e wire.Extent) bool { return e.Off <= off && off < e.Off+e.Len })
}

// badPieces lists what a store cannot read of an object.
func badPieces(s *osd.MemStore, pg wire.PGID, name string) (bad []piece) {
	st, exists := s.Stat(pg, name)
	if !exists || s.Sound(pg, name, st.Version) {
		return nil
	}
	for off := uint64(0); off < st.Size; off += blockBytes {
		if _, err := s.Read(pg, name, off, make([]byte, 1)); err != nil {
			bad = append(bad, piece{object: name, off: off})
		}
	}
	for after := ""; ; {
		_, _, err := s.OmapRange(pg, name, after, 1<<20)
		pair, damaged := errors.AsType[*osd.BadPair](err)
		if !damaged {
			return bad
		}
		after = pair.Key
		bad = append(bad, piece{object: name, key: pair.Key})
	}
}
