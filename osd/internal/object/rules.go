package object

import (
	"github.com/capstan-fs/capstan/osd/internal/blockmap"
	"github.com/capstan-fs/capstan/wire"
)

// rules are the parts of copying and coding that a seeded bug replaces.
type rules struct {
	// fitsVersion reports whether pieces belong to the version of the local object.
	fitsVersion func(local Stat, pieces *wire.ObjCopy) bool
	// prove finds what a copy of another version can repair (R11).
	prove func(damaged, other history) proof
	// sourcesFor lists where a layer can find pieces that it takes unread (R11).
	sourcesFor func(c *Collection, from string, taken wire.Pieces) []source
	// asOrigin reads a layer's pieces as those of an earlier version of its head (R11).
	asOrigin func(c *Collection, layer string, want wire.Pieces) wire.ObjCopy
	// wholeForChangedKey answers a request for a key that rot has changed.
	wholeForChangedKey func(c *Collection, w Want) (Loaded, bool)
	// outdated reports whether an object has been written since a copy of it was read.
	outdated func(now Stat, exists bool, got *Loaded) bool
	// noteBadKey makes a copy name a pair that cannot be read.
	noteBadKey func(cp *wire.ObjCopy, key string)
	// blockRest returns the bytes that a write leaves of a coded block (EC5).
	blockRest func(v *View, name string, m *blockmap.Map, off, end uint64) ([]byte, error)
}

func newRules() *rules {
	return &rules{
		fitsVersion: func(local Stat, pieces *wire.ObjCopy) bool { return local.Version == pieces.Version },
		outdated: func(now Stat, exists bool, got *Loaded) bool {
			return exists == got.Absent || now.Version != got.Version
		},
		noteBadKey:         func(cp *wire.ObjCopy, key string) { cp.BadKeys = append(cp.BadKeys, key) },
		prove:              prove,
		sourcesFor:         (*Collection).sourcesFor,
		asOrigin:           (*Collection).asOrigin,
		wholeForChangedKey: (*Collection).wholeForChangedKey,
		blockRest:          (*View).bytes,
	}
}
