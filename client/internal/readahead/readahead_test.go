package readahead

import (
	"bytes"
	"slices"
	"syscall"
	"testing"

	"github.com/capstan-fs/capstan/client/internal/extent"
	"github.com/capstan-fs/capstan/client/internal/lock"
	"github.com/capstan-fs/capstan/wire"
)

func TestMain(m *testing.M) {
	lock.Check()
	m.Run()
}

const step = 64 << 10

// reader is a handle of a file of 8 MiB, each byte of which is the number of its block.
type reader struct {
	*testing.T
	Read
	cache   Cache
	file    *File
	stream  Stream
	fetched []extent.Range
}

func newReader(t *testing.T) *reader {
	return &reader{T: t, Read: Read{Layout: wire.PlainLayout(0, 4<<20), Size: 8 << 20, Limit: MaxBytes,
		Buffered: func(extent.Range) bool { return false }}}
}

func content(r extent.Range) (data []byte) {
	for off := r.Off; off < r.End; off += extent.BlockBytes {
		data = append(data, bytes.Repeat([]byte{byte(off / extent.BlockBytes)}, extent.BlockBytes)...)
	}
	return data
}

// read returns nil if the cache leaves the read to its caller.
func (r *reader) read(off uint64, l *Loan) []byte {
	r.Range = extent.At(off, step)
	p := r.cache.Plan(&r.file, &r.stream, &r.Read)
	defer p.Release()
	for _, ch := range p.Fetches {
		r.fetched = append(r.fetched, ch.Range)
		ch.Fetched(0, []wire.ObjResult{{Data: content(ch.Range)}}, nil)
	}
	if used := r.cache.memory.Load(); used > r.Limit {
		r.Fatalf("%d bytes are in use", used)
	}
	if len(p.Chunks) == 0 {
		return nil
	}
	data := p.Bytes(r.Range, l)
	if !bytes.Equal(data, content(r.Range)) {
		r.Fatalf("wrong data at %d", off)
	}
	return data
}

// readUpTo reads from the start, and returns the bytes that were fetched.
func (r *reader) readUpTo(end uint64) (fetched uint64) {
	for off := uint64(0); off < end; off += step {
		r.read(off, nil)
	}
	for _, x := range r.fetched {
		fetched += x.Len()
	}
	r.fetched = nil
	return fetched
}

func TestSequentialReadsFetchEachByteOnce(t *testing.T) {
	for _, c := range []struct {
		name              string
		read, least, most uint64
	}{
		{"one read", step, 0, 0},
		{"a reader that stops", 1 << 20, 2 << 20, 4 << 20},
		{"the whole file", 8 << 20, 8<<20 - step, 8<<20 - step},
	} {
		r := newReader(t)
		if n := r.readUpTo(c.read); n < c.least || n > c.most {
			t.Errorf("%s: %d bytes were fetched, want %d to %d", c.name, n, c.least, c.most)
		}
	}
}

func TestSmallCacheStaysWithinItsLimit(t *testing.T) {
	r := newReader(t)
	r.Limit = 512 << 10
	r.readUpTo(4 << 20) // each read checks it
}

func TestWhatOutdatesAChunk(t *testing.T) {
	for name, c := range map[string]struct {
		change  func(*reader)
		fetches int
	}{
		"nothing":             {func(*reader) {}, 0},
		"a write elsewhere":   {func(r *reader) { r.Version++; r.cache.Drop(r.file, extent.At(7<<20, 1), 1) }, 0},
		"a write there":       {func(r *reader) { r.Version++; r.cache.Drop(r.file, extent.At(step, 1), 1) }, 1},
		"an unknown change":   {func(r *reader) { r.Version++ }, 1},
		"the kernel keeps it": {func(r *reader) { r.Page = true; r.read(step, nil); r.Page, r.stream = false, Stream{} }, 1},
	} {
		r := newReader(t)
		r.readUpTo(4 * step)
		c.change(r)
		r.fetched = nil
		r.read(step, nil)
		if len(r.fetched) != c.fetches {
			t.Errorf("%s: fetched %v", name, r.fetched)
		}
	}
}

// The OSDs have older data there.
func TestBufferedBytesAreNeverFetched(t *testing.T) {
	r, buffered := newReader(t), extent.At(5*step, 1)
	r.Buffered = buffered.Overlaps
	for off := uint64(0); off < 16*step; off += step {
		r.read(off, nil)
	}
	if len(r.fetched) == 0 || slices.ContainsFunc(r.fetched, buffered.Overlaps) {
		t.Errorf("fetched %v", r.fetched)
	}
}

func TestLoanKeepsItsChunkUntilItIsReturned(t *testing.T) {
	r, loan := newReader(t), &Loan{}
	r.readUpTo(step)
	r.read(step, loan)
	r.cache.Drop(r.file, extent.Whole, 0)
	if r.cache.memory.Load() < step {
		t.Error("the chunk was released during the loan")
	}
	loan.Return()
	if r.cache.memory.Load() != 0 {
		t.Errorf("%d bytes are still in use", r.cache.memory.Load())
	}
}

func TestAbsentObjectIsAHoleAndNoFailure(t *testing.T) {
	for errno, failed := range map[syscall.Errno]bool{syscall.ENOENT: false, syscall.EIO: true} {
		r := newReader(t)
		r.readUpTo(step)
		r.Range = extent.At(8*step, step)
		p := r.cache.Plan(&r.file, &r.stream, &r.Read)
		p.Fetches[0].Fetched(uint32(errno), nil, nil)
		if p.Chunks[0].Failed != failed || !bytes.Equal(p.Bytes(r.Range, &Loan{}), make([]byte, step)) {
			t.Errorf("%v: failed: %v", errno, p.Chunks[0].Failed)
		}
	}
}

func TestManyStreamsDoNotEvictEachOthersReadAhead(t *testing.T) {
	const streams, size = 64, 4 << 20
	r := newReader(t)
	files, handles := make([]*File, streams), make([]Stream, streams)
	var fetched uint64
	r.Size, r.Range = size, extent.At(0, 2*step)
	for ; r.Off < size; r.Range = extent.At(r.End, 2*step) {
		for i := range streams {
			p := r.cache.Plan(&files[i], &handles[i], &r.Read)
			for _, ch := range p.Fetches {
				fetched += ch.Len()
				ch.Fetched(0, nil, nil)
			}
			p.Release()
		}
	}
	if fetched > streams*size*11/10 {
		t.Errorf("%d MiB were fetched for %d", fetched>>20, streams*size>>20)
	}
}
