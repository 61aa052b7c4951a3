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
	busyNs int64
}

// serve returns when a request that arrives now is finished.
func (d *disk) serve(now int64, e extent) int64 {
	took := int64(float64(e.len) * d.byteNs)
	if e.name != d.last.name || e.off != d.last.off+d.last.len {
		took += d.seekNs
	}
	d.last = e
	d.busyNs += took
	c := slices.Index(d.freeAt, slices.Min(d.freeAt))
	d.freeAt[c] = max(d.freeAt[c], now) + took
	return d.freeAt[c]
}

// sizeStore is an osd.Store whose objects all have one size and the same content, and so do its
// shards. A MemStore keeps the logs, and the xattrs of shards and of coded objects.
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
	size := s.n.w.objectBytes
	switch st, coded := s.MemStore.Stat(pg, name); {
	case holdsShards(pg):
		return osd.ObjStat{Size: code.ShardBytes(size), Allocated: code.ShardBytes(size), Version: st.Version}, true
	case coded:
		return osd.ObjStat{Size: size, Version: st.Version}, true
	}
	return osd.ObjStat{Size: size, Allocated: size, Version: preloaded}, true
}

func holdsShards(pg wire.PGID) bool { return pg.Pool != pool }

func (s *sizeStore) Extents(pg wire.PGID, name string) []wire.Extent {
	if st, _ := s.Stat(pg, name); st.Allocated > 0 {
		return []wire.Extent{{Len: st.Allocated}}
	}
	return nil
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
	return len(fill(dst)), nil
}

// fill makes all blocks equal, so that a parity shard equals a data shard.
func fill(p []byte) []byte {
	for i := 0; i < len(p); i += 4096 {
		p[i] = 1 // a digest examines blocks of zeros byte by byte
	}
	return p
}

// clientRead is a deferred read. It yields no checksum.
type clientRead struct {
	s *sizeStore
	extent
}

func (r clientRead) Len() int { return int(r.len) }
func (r clientRead) Drop()    {}

func (r clientRead) Fetch(func(int) []byte) ([]byte, uint32, error) {
	r.s.request(r.extent)
	return content[:r.len], 0, nil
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
	kept := *t
	kept.Objs = nil
	for _, o := range t.Objs {
		names := s.names[t.PG]
		switch i, found := slices.BinarySearch(names, o.Name); {
		case o.Remove && found:
			s.names[t.PG] = slices.Delete(names, i, i+1)
		case !o.Remove && !found:
			s.names[t.PG] = slices.Insert(names, i, o.Name)
		}
		if slices.ContainsFunc(o.Muts, func(m wire.ObjOp) bool { return m.Kind == wire.ObjWrite }) {
			size := w.objectBytes
			if holdsShards(t.PG) {
				size = uint64(len(o.Muts[0].Data)) // it may be one of several steps
			}
			// The store writes new blocks one after the other.
			s.committedAt = max(s.committedAt, s.n.disk.serve(w.now, extent{"", s.n.written, size}))
			s.n.written += size
		}
		o.Muts = slices.DeleteFunc(slices.Clone(o.Muts), func(m wire.ObjOp) bool { return m.Kind != wire.ObjSetXattr })
		if o.Remove || len(o.Muts) > 0 {
			kept.Objs = append(kept.Objs, o)
		}
	}
	s.MemStore.Submit(&kept, done)
	w.at(s.committedAt, func() { s.Commit(1) })
}
