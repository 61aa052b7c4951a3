package client

import (
	"container/list"
	"slices"
	"sort"
	"sync/atomic"
	"syscall"

	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

// The read cache holds what was read ahead, and what handles without the kernel's pages have read.
// It keeps data of open files only, and never bytes that are also in the write buffer.

const (
	maxReadCache  = 64 << 20 // or dirty_max, if that is less
	maxChunk      = 1 << 20
	chunkOverhead = 512
)

// readCache is the state of the whole mount; guarded by Client.mu.
type readCache struct {
	files  map[*Inode]*cachedFile
	lru    list.List    // of *readChunk, least recently used first
	memory atomic.Int64 // includes dropped chunks that are still in use

	streams streamCount
}

// cachedFile is valid while version is that of the inode's blockCache.
type cachedFile struct {
	version uint64
	chunks  []*readChunk // disjoint and sorted
}

// readChunk is the result of one read of an object. Its buffer is reused after the last release.
type readChunk struct {
	byteRange // in the file
	cache     *readCache
	file      *cachedFile
	place     *list.Element // nil once dropped
	served    uint64        // bytes
	refs      atomic.Int32
	pooled    bool

	done   chan struct{} // publishes the rest
	data   []byte        // short if a hole follows
	failed bool
}

// chunkMemory follows msgr.Buffer, which rounds up to a power of two.
func chunkMemory(r byteRange) int64 {
	return int64(ceilPowerOfTwo(max(r.end-r.off, blockBytes))) + chunkOverhead
}

func (ch *readChunk) release() {
	if ch.refs.Add(-1) > 0 {
		return
	}
	if ch.cache.memory.Add(-chunkMemory(ch.byteRange)); ch.pooled {
		msgr.Recycle(ch.data)
	}
}

// fetched is the ObjDone of the chunk's read. It needs no lock.
func (ch *readChunk) fetched(errno uint32, res []wire.ObjResult, err error) {
	ch.failed = err != nil || errno != 0 && errno != uint32(syscall.ENOENT)
	if err == nil && errno == 0 && len(res) > 0 {
		ch.data = res[0].Data
	}
	close(ch.done)
	ch.release()
}

// part returns the stored bytes of r, from where r and the chunk both have begun.
func (ch *readChunk) part(r byteRange) []byte {
	end := min(min(r.end, ch.end)-ch.off, uint64(len(ch.data)))
	return ch.data[min(max(r.off, ch.off)-ch.off, end):end:end]
}

// overlapping returns the bounds of the chunks that have bytes of r.
func (f *cachedFile) overlapping(r byteRange) (i, j int) {
	return sort.Search(len(f.chunks), func(i int) bool { return f.chunks[i].end > r.off }),
		sort.Search(len(f.chunks), func(i int) bool { return f.chunks[i].off >= r.end })
}

func (f *cachedFile) drop(r byteRange) {
	i, j := f.overlapping(r)
	for _, ch := range f.chunks[i:j] {
		ch.cache.lru.Remove(ch.place)
		ch.place = nil
		ch.release()
	}
	f.chunks = slices.Delete(f.chunks, i, j)
}

// of returns the valid chunks of a file.
func (rc *readCache) of(in *Inode) *cachedFile {
	f := rc.files[in]
	if f == nil {
		if f = (&cachedFile{}); rc.files == nil {
			rc.files = map[*Inode]*cachedFile{}
		}
		rc.files[in] = f
	}
	if f.version != in.blocks.version {
		f.version = in.blocks.version
		f.drop(wholeFile)
	}
	return f
}

// add returns an empty chunk for the caller to fetch, or nil if chunks in use leave no room.
func (rc *readCache) add(f *cachedFile, r byteRange, limit int64) *readChunk {
	for rc.memory.Load()+chunkMemory(r) > limit {
		if rc.lru.Len() == 0 {
			return nil
		}
		oldest := rc.lru.Front().Value.(*readChunk)
		if oldest.refs.Load() > 1 {
			return nil
		}
		oldest.file.drop(oldest.byteRange)
	}
	ch := &readChunk{byteRange: r, cache: rc, file: f, done: make(chan struct{})}
	ch.refs.Store(2) // the cache and the fetch
	ch.place = rc.lru.PushBack(ch)
	rc.memory.Add(chunkMemory(r))
	i, _ := f.overlapping(r)
	f.chunks = slices.Insert(f.chunks, i, ch)
	return ch
}

// written keeps what lies outside a write of this client, which has just raised the version by one.
func (rc *readCache) written(in *Inode, r byteRange) {
	if f := rc.files[in]; f != nil {
		f.version++
		f.drop(r)
	}
}

// closed frees the chunks of a file with its last reader.
func (rc *readCache) closed(handle *File) {
	in := handle.in
	rc.streams.end(&handle.stream)
	if f := rc.files[in]; f != nil && in.opens.rd == 0 {
		f.drop(wholeFile)
		delete(rc.files, in)
	}
}

// Loan lets a read return the client's own memory instead of a copy; see Caller.Loan. The bytes
// must not be changed, nor be used after Return.
type Loan struct {
	chunk  *readChunk
	joined []byte
}

// Return ends the loan, which can then serve another read.
func (l *Loan) Return() {
	if l.chunk != nil {
		l.chunk.release()
	}
	if l.joined != nil {
		msgr.Recycle(l.joined)
	}
	*l = Loan{}
}

// join returns the bytes of r, which the chunks cover. Without a loan they are the caller's.
func (l *Loan) join(chunks []*readChunk, r byteRange) (out []byte) {
	switch n := int(r.end - r.off); {
	case l == nil:
		out = make([]byte, n)
	case len(chunks[0].part(r)) == n:
		l.chunk = chunks[0]
		l.chunk.refs.Add(1)
		return l.chunk.part(r)
	default:
		l.joined = msgr.Buffer(n)
		out = l.joined
	}
	for _, ch := range chunks {
		to := out[max(ch.off, r.off)-r.off : min(ch.end, r.end)-r.off]
		clear(to[copy(to, ch.part(r)):])
	}
	return out
}
