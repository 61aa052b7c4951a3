package subtree

import (
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/wire"
)

// Realm returns the wire.InodeStat.Realm of in.
func (t *Table) Realm(in *cache.Inode) wire.Ino {
	if in.Rec.IsRealm() {
		return in.Ino()
	}
	return t.RealmAbove(in)
}

// RealmAbove returns the nearest ancestor of in that has a quota or is not known here. A file with
// several links lies where it is counted, under the oldest.
func (t *Table) RealmAbove(in *cache.Inode) wire.Ino {
	for walk := t.Walk(); in.Ino() != wire.RootIno; {
		if in.Primary() == nil {
			return t.KnownIno(in)
		}
		up := in.Parent()
		switch {
		case up.IsStub() && !up.IsSystem(), up.Rec.IsRealm():
			return up.Ino()
		case !up.IsSystem():
			in = walk.Visit(up)
		case in.IsStray():
			return wire.RealmUnlinked
		case t.Get(in.Ino()) != nil && in.IsDir():
			return t.Get(in.Ino()).Parent
		case len(in.Rec.Backs) > 0:
			return in.Rec.Backs[0].Dir
		default:
			return 0
		}
	}
	return 0
}
