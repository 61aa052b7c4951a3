// Package object is the object layer of one PG. It runs clients' vectors of steps, and reads
// copies and digests for recovery, repair and scrub. It changes nothing itself: it returns a
// Change, which the caller submits together with its log entries.
//
// No other component knows how data, xattrs and omap make up an object.
package object

import (
	"fmt"
	"iter"

	"github.com/capstan-fs/capstan/osd/internal/env"
	"github.com/capstan-fs/capstan/osd/internal/sched"
	"github.com/capstan-fs/capstan/wire"
)

// Store is the reading half of osd.Store, which documents it.
type Store interface {
	Stat(pg wire.PGID, name string) (Stat, bool)
	Read(pg wire.PGID, name string, off uint64, dst []byte) (int, error)
	Start(pg wire.PGID, name string, off, n uint64, room func(int) []byte) ([]byte, Later, error)
	Extents(pg wire.PGID, name string) []wire.Extent
	Xattr(pg wire.PGID, name, key string) ([]byte, bool)
	Xattrs(pg wire.PGID, name string) []wire.KV
	OmapGet(pg wire.PGID, name string, keys []string) ([]wire.KV, error)
	OmapRange(pg wire.PGID, name, after string, max int) ([]wire.KV, bool, error)
	ListObjects(pg wire.PGID, after string, max int) []wire.ObjVersion
	Count(pg wire.PGID) int
	Damaged(pg wire.PGID, c *Change) bool

	// See osd.Prefetcher.
	Prefetch(pg wire.PGID, name string, steps []wire.ObjOp)
	PrefetchList(pg wire.PGID, after string, max int)
	AwaitRoom()
}

// Later is osd.Later: a read that is finished outside the core.
type Later interface {
	Len() int
	Fetch(room func(int) []byte) (b []byte, crc uint32, err error)
	Drop()
}

// Stat has the fields of osd.ObjStat.
type Stat struct {
	Size      uint64
	Allocated uint64
	Version   wire.Version
}

// BadKey is the error of Store.OmapRange for a key whose value cannot be read.
type BadKey string

func (k BadKey) Error() string { return fmt.Sprintf("omap key %q cannot be read", string(k)) }

// Background jobs read in small requests, so that clients' requests can pass between them.
const (
	readBytes = 256 << 10
	// encodeReadBytes is less, because encoding goes on for as long as data arrives.
	encodeReadBytes = 64 << 10
	scanKeys        = 1024
)

// Collection is the objects of one PG in the local store. Its methods may also be called outside
// the core, except for Exec and those that take a callback.
type Collection struct {
	env         *env.Env
	rules       *rules
	store       Store
	disk        *sched.Lane
	holds       *Holds
	pg          wire.PGID
	buffer      func(int) []byte
	uncommitted iter.Seq[string]
}

// NewCollection returns the objects of pg. Buffer allocates the data of replies. Uncommitted
// yields the objects that have uncommitted log entries, in any order.
func NewCollection(e *env.Env, store Store, disk *sched.Lane, holds *Holds, pg wire.PGID,
	buffer func(int) []byte, uncommitted iter.Seq[string]) *Collection {
	return &Collection{env: e, rules: newRules(), store: store, disk: disk, holds: holds, pg: pg, buffer: buffer, uncommitted: uncommitted}
}

// Stat describes an object, and reports whether it exists.
func (c *Collection) Stat(name string) (Stat, bool) { return c.store.Stat(c.pg, name) }

// List returns up to max objects with names after the given one, in order.
func (c *Collection) List(after string, max int) []wire.ObjVersion {
	return c.store.ListObjects(c.pg, after, max)
}

// Scan is List for a job outside the core. It does not hold the store up while it waits.
func (c *Collection) Scan(after string, max int) []wire.ObjVersion {
	c.store.PrefetchList(c.pg, after, max)
	return c.List(after, max)
}

// Prefetch brings an object's record into memory. It is for jobs outside the core.
func (c *Collection) Prefetch(name string) { c.store.Prefetch(c.pg, name, nil) }

// AwaitRoom waits until the store has caught up with earlier writes. It is for jobs outside the core.
func (c *Collection) AwaitRoom() { c.store.AwaitRoom() }

// scanOmap is Store.OmapRange for a job outside the core.
func (c *Collection) scanOmap(name, after string) ([]wire.KV, bool, error) {
	c.prefetchOmap(name, after)
	return c.store.OmapRange(c.pg, name, after, scanKeys)
}

func (c *Collection) prefetchOmap(name, after string) {
	c.store.Prefetch(c.pg, name, []wire.ObjOp{{Kind: wire.ObjOmapRange, From: after, Max: scanKeys}})
}

// Count is the number of objects.
func (c *Collection) Count() int { return c.store.Count(c.pg) }

// Damaged reports whether a change builds on bytes that cannot be read.
func (c *Collection) Damaged(change *Change) bool { return c.store.Damaged(c.pg, change) }

// VersionAfter is the version that an object will have after changes that are not submitted yet.
func (c *Collection) VersionAfter(name string, changes []Change) (v wire.Version) {
	if st, ok := c.Stat(name); ok {
		v = st.Version
	}
	for i := range changes {
		if changes[i].Name == name {
			v = changes[i].Version
		}
	}
	return v
}
