package readreplica

import (
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/internal/base/xattr"
	"github.com/capstan-fs/capstan/mds/internal/waits"
	"github.com/capstan-fs/capstan/wire"
)

// Estimates of memory, without names and data.
const pageBytes, entryBytes, inodeBytes = 512, 80, 448

// store has the pages that a replica has fetched.
type store struct {
	sources map[wire.Rank]*source
	pending map[pendingKey]*pendingFetch
}

// A source is what one authority had published as of seq.
type source struct {
	seq    uint64
	pages  map[wire.Ino]map[wire.PageID]*page
	inodes map[wire.Ino]*wire.InodeStat // never changed in place
	bytes  int64
	usedAt int64
}

type page struct {
	entries   []wire.DirEntry // by cookie, and without Stat
	refused   bool
	fetchedAt int64
	bytes     int64
}

type pendingKey struct {
	auth wire.Rank
	id   wire.PageID
}

type pendingFetch struct {
	sentAt  int64
	waiters waits.List
}

func newStore() store {
	return store{sources: map[wire.Rank]*source{}, pending: map[pendingKey]*pendingFetch{}}
}

func statBytes(st *wire.InodeStat) int64 {
	if st == nil {
		return 0
	}
	return int64(inodeBytes + len(st.Target) + len(st.InlineData) + xattr.Bytes(st.Xattrs))
}

func (s *store) bytes() int64 {
	n := int64(len(s.pending)) * pageBytes
	for _, src := range s.sources {
		n += src.bytes
	}
	return n
}

// find returns a page that is at least as new as seq, or nil.
func (s *store) find(auth wire.Rank, id wire.PageID, seq uint64) (*source, *page) {
	src := s.sources[auth]
	if src == nil || src.seq < seq {
		return nil, nil
	}
	return src, src.pages[id.Dir][id]
}

// add takes a page. If its seq is another, notices have been missed, and the other pages are dropped.
func (s *store) add(auth wire.Rank, m *wire.Page, now int64) {
	src := s.sources[auth]
	if src == nil || src.seq != m.Seq {
		src = &source{seq: m.Seq, pages: map[wire.Ino]map[wire.PageID]*page{}, inodes: map[wire.Ino]*wire.InodeStat{}}
		s.sources[auth] = src
	}
	src.put(m, now)
	key := pendingKey{auth, m.ID}
	if f := s.pending[key]; f != nil {
		delete(s.pending, key)
		f.waiters.Wake()
	}
}

func (src *source) put(m *wire.Page, now int64) {
	p := &page{entries: slices.Clone(m.Entries), refused: m.Refused, fetchedAt: now, bytes: pageBytes}
	for i := range p.entries {
		e := &p.entries[i]
		src.setInode(e.Ino, e.Stat)
		e.Stat = nil
		p.bytes += int64(entryBytes + len(e.Name))
	}
	if src.pages[m.ID.Dir] == nil {
		src.pages[m.ID.Dir] = map[wire.PageID]*page{}
	}
	if old := src.pages[m.ID.Dir][m.ID]; old != nil {
		src.bytes -= old.bytes
	}
	src.pages[m.ID.Dir][m.ID] = p
	src.bytes += p.bytes
	src.usedAt = now
}

// setInode removes the inode if st is nil.
func (src *source) setInode(ino wire.Ino, st *wire.InodeStat) {
	src.bytes += statBytes(st) - statBytes(src.inodes[ino])
	if st == nil {
		delete(src.inodes, ino)
	} else {
		src.inodes[ino] = st
	}
}

func (s *store) apply(auth wire.Rank, m *wire.PageNotice) {
	src := s.sources[auth]
	if src == nil || src.seq != m.Prev {
		delete(s.sources, auth)
		return
	}
	src.seq = m.Seq
	src.setInode(m.Withdrawn, nil)
	for _, p := range src.pages[m.Withdrawn] {
		src.bytes -= p.bytes
	}
	delete(src.pages, m.Withdrawn)
	for _, u := range m.Atimes {
		if old := src.inodes[u.Ino]; old != nil && old.TimeSeq == u.TimeSeq {
			st := *old
			st.Attr.Atime = wire.MaxTime(st.Attr.Atime, u.Atime)
			src.inodes[u.Ino] = &st
		}
	}
}

// expire drops what has not been used since a time.
func (s *store) expire(before int64) {
	maps.DeleteFunc(s.sources, func(_ wire.Rank, src *source) bool { return src.usedAt < before })
	maps.DeleteFunc(s.pending, func(_ pendingKey, f *pendingFetch) bool { return f.sentAt < before })
}
