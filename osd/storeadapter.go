package osd

import (
	"errors"
	"slices"

	"github.com/capstan-fs/capstan/osd/internal/object"
	"github.com/capstan-fs/capstan/osd/internal/pglog"
	"github.com/capstan-fs/capstan/wire"
)

// The components cannot import this package, so they have their own copies of the store's types.
// The conversions here fail to compile if the copies diverge.

// objectStore is a Store as package object reads it.
type objectStore struct {
	Store
	Prefetcher
}

func newObjectStore(s Store) objectStore {
	if p, ok := s.(Prefetcher); ok {
		return objectStore{s, p}
	}
	return objectStore{s, inMemory{}}
}

// inMemory is the Prefetcher of a store that never waits for a disk.
type inMemory struct{}

func (inMemory) Prefetch(wire.PGID, string, []wire.ObjOp) {}
func (inMemory) PrefetchList(wire.PGID, string, int)      {}
func (inMemory) AwaitRoom()                               {}

func (s objectStore) Stat(pg wire.PGID, name string) (object.Stat, bool) {
	st, ok := s.Store.Stat(pg, name)
	return object.Stat(st), ok
}

func (s objectStore) Start(pg wire.PGID, name string, off, n uint64, room func(int) []byte) ([]byte, object.Later, error) {
	return s.Store.Start(pg, name, off, n, room)
}

func (s objectStore) Damaged(pg wire.PGID, c *object.Change) bool {
	return s.Store.Damaged(pg, (*ObjTxn)(c))
}

func (s objectStore) OmapRange(pg wire.PGID, name, after string, max int) ([]wire.KV, bool, error) {
	kvs, more, err := s.Store.OmapRange(pg, name, after, max)
	if bad, ok := errors.AsType[*BadPair](err); ok {
		err = object.BadKey(bad.Key)
	}
	return kvs, more, err
}

// storeTxn converts a transaction. One of a single entry and object takes one allocation.
func storeTxn(pg wire.PGID, t *pglog.Txn) *Txn {
	x := &struct {
		Txn
		recs [1]LogRec
		objs [1]ObjTxn
	}{Txn: Txn{PG: pg, RemovePG: t.RemovePG, ResetLog: t.ResetLog, Cut: t.Cut, Trim: t.Trim,
		Committed: t.Committed, ClearMeta: t.ClearMeta, Meta: t.Meta}}
	if len(t.Append) > 0 {
		x.Append = slices.Grow(x.recs[:0], len(t.Append))
	}
	for _, e := range t.Append {
		x.Append = append(x.Append, LogRec{e.Version, e.Rec})
	}
	if len(t.Objs) > 0 {
		x.Objs = slices.Grow(x.objs[:0], len(t.Objs))
	}
	for _, c := range t.Objs {
		x.Objs = append(x.Objs, ObjTxn(c))
	}
	return &x.Txn
}
