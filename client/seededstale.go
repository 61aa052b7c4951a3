package client

import (
	"time"

	"github.com/capstan-fs/capstan/internal/base/wrong"
	"github.com/capstan-fs/capstan/wire"
)

// staleCache lets a seeded bug repeat an answer for one second, whatever the caps say.
type staleCache[K comparable, V any] map[K]staleAnswer[V]

type staleAnswer[V any] struct {
	value V
	until int64
}

type staleName struct {
	dir  wire.Ino
	name string
}

func (m *staleCache[K, V]) get(key K, now int64) (V, bool) {
	a, ok := (*m)[key]
	return a.value, ok && now < a.until
}

// put does not replace or extend an answer that has yet to expire.
func (m *staleCache[K, V]) put(key K, value V, now int64) {
	if _, ok := m.get(key, now); ok {
		return
	}
	if *m == nil {
		*m = staleCache[K, V]{}
	}
	(*m)[key] = staleAnswer[V]{value, now + int64(time.Second)}
}

func (b *seededBugs) staleEntry(dir wire.Ino, name string) (Entry, bool, error) {
	if b == nil {
		return Entry{}, false, nil
	}
	e, ok := b.entries.get(staleName{dir, name}, b.c.now())
	if ok && e.Ino == 0 {
		return Entry{}, true, eNOENT
	}
	in := b.c.inodes[e.Ino]
	if !ok || in == nil {
		return Entry{}, false, nil
	}
	in.nlookup++
	b.c.maybeIdle(in)
	return e, true, nil
}

func (b *seededBugs) sawEntry(dir wire.Ino, name string, e *Entry, err error) {
	if b.has(wrong.EnoentKept) && err == eNOENT || b.has(wrong.NameKept) && err == nil {
		b.entries.put(staleName{dir, name}, *e, b.c.now())
	}
}

func (b *seededBugs) staleAttr(in *Inode) (Attr, bool) {
	if !b.has(wrong.AttrKept) {
		return Attr{}, false
	}
	return b.attrs.get(in.ino, b.c.now())
}

func (b *seededBugs) sawAttr(in *Inode) {
	if b.has(wrong.AttrKept) {
		a := b.c.attrOf(in)
		a.TTL = 0
		b.attrs.put(in.ino, a, b.c.now())
	}
}

func (b *seededBugs) staleXattrs(in *Inode) ([]wire.KV, bool) {
	if !b.has(wrong.XattrKept) {
		return nil, false
	}
	return b.xattrs.get(in.ino, b.c.now())
}

func (b *seededBugs) sawXattrs(in *Inode, all []wire.KV) {
	if b.has(wrong.XattrKept) {
		b.xattrs.put(in.ino, all, b.c.now())
	}
}

func (b *seededBugs) staleListing(in *Inode) ([]wire.DirEntry, bool) {
	if !b.has(wrong.ListingKept) {
		return nil, false
	}
	return b.listings.get(in.ino, b.c.now())
}

func (b *seededBugs) sawListing(in *Inode, rows []wire.DirEntry, complete bool) {
	if complete && b.has(wrong.ListingKept) {
		b.listings.put(in.ino, rows, b.c.now())
	}
}
