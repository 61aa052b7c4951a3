package disksim

import (
	"encoding/binary"
	"slices"

	"github.com/capstan-fs/capstan/osd"
	"github.com/capstan-fs/capstan/wire"
)

// device is a model of a disk.
type device struct {
	name     string
	channels int   // requests that it serves at once
	seekNs   int64 // for a request that does not continue the last one
	byteNs   float64
}

var (
	hdd  = device{"hdd", 1, 8 * ms, 5}     // 200 MB/s
	nvme = device{"nvme", 8, ms / 10, 2.5} // 3.2 GB/s in all
)

// commitNs is a write of the log, which is on a fast disk.
const commitNs = ms / 5

type extent struct {
	name     string
	off, len uint64
}

// disk serves requests in the order of arrival.
type disk struct {
	device
	freeAt []int64 // by channel
	last   extent
}

// serve returns when a request that arrives now is finished.
func (d *disk) serve(now int64, e extent) int64 {
	took := int64(float64(e.len) * d.byteNs)
	if e.name != d.last.name || e.off != d.last.off+d.last.len {
		took += d.seekNs
	}
	d.last = e
	c := slices.Index(d.freeAt, slices.Min(d.freeAt))
	d.freeAt[c] = max(d.freeAt[c], now) + took
	return d.freeAt[c]
}

// sizeStore is an osd.Store whose objects all have one size and no content. A MemStore keeps their
// names and the logs.
type sizeStore struct {
	*osd.MemStore
	n           *node
	names       map[wire.PGID][]string // sorted
	outside     bool                   // the core
	requests    []extent
	committedAt int64
}

// preload fills a PG, as if its objects had been written long ago.
func (s *sizeStore) preload(pg wire.PGID) {
	w := s.n.w
	s.names[pg] = slices.Clone(w.names[pg])
	s.MemStore.Submit(&osd.Txn{PG: pg, ResetLog: true, Trim: preloaded, Committed: preloaded,
		Meta: []wire.KV{{Key: "pg_num", Val: binary.BigEndian.AppendUint32(nil, uint32(w.pgs))}}}, func(error) {})
	s.Commit(-1)
}

func (s *sizeStore) Stat(pg wire.PGID, name string) (osd.ObjStat, bool) {
	if _, ok := slices.BinarySearch(s.names[pg], name); !ok {
		return osd.ObjStat{}, false
	}
	return osd.ObjStat{Size: s.n.w.objectBytes, Allocated: s.n.w.objectBytes, Version: preloaded}, true
}

func (s *sizeStore) Extents(wire.PGID, string) []wire.Extent {
	return []wire.Extent{{Len: s.n.w.objectBytes}}
}

func (s *sizeStore) Count(pg wire.PGID) int { return len(s.names[pg]) }

func (s *sizeStore) ListObjects(pg wire.PGID, after string, max int) (objs []wire.ObjVersion) {
	i, _ := slices.BinarySearch(s.names[pg], after+"\x00")
	for _, name := range s.names[pg][i:min(i+max, len(s.names[pg]))] {
		objs = append(objs, wire.ObjVersion{Name: name, Version: preloaded})
	}
	return objs
}

func (s *sizeStore) Read(_ wire.PGID, name string, off uint64, dst []byte) (int, error) {
	s.request(extent{name, off, uint64(len(dst))})
	for i := 0; i < len(dst); i += 4096 {
		dst[i] = 1 // a digest examines blocks of zeros byte by byte
	}
	return len(dst), nil
}

// clientRead is a deferred read. It yields no bytes.
type clientRead struct {
	s *sizeStore
	extent
}

func (r clientRead) Len() int { return int(r.len) }
func (r clientRead) Drop()    {}

func (r clientRead) Fetch(func(int) []byte) ([]byte, uint32, error) {
	r.s.request(r.extent)
	return nil, 0, nil
}

func (s *sizeStore) Start(_ wire.PGID, name string, off, n uint64, _ func(int) []byte) ([]byte, osd.Later, error) {
	return nil, clientRead{s, extent{name, off, n}}, nil
}

func (s *sizeStore) request(e extent) {
	if !s.outside {
		s.n.w.t.Fatalf("osd.%d reads %s under the core's lock", s.n.id, e.name)
	}
	s.requests = append(s.requests, e)
}

func (s *sizeStore) Submit(t *osd.Txn, done func(error)) {
	w := s.n.w
	s.committedAt = max(s.committedAt, w.now+commitNs)
	for _, o := range t.Objs {
		names := s.names[t.PG]
		switch i, found := slices.BinarySearch(names, o.Name); {
		case o.Remove && found:
			s.names[t.PG] = slices.Delete(names, i, i+1)
		case !o.Remove && !found:
			s.names[t.PG] = slices.Insert(names, i, o.Name)
		}
		if !o.Remove { // the store writes new blocks one after the other
			s.committedAt = max(s.committedAt, s.n.disk.serve(w.now, extent{"", s.n.written, w.objectBytes}))
			s.n.written += w.objectBytes
		}
	}
	logOnly := *t
	logOnly.Objs = nil
	s.MemStore.Submit(&logOnly, done)
	w.at(s.committedAt, func() { s.Commit(1) })
}
