package buffer

import (
	"sync/atomic"
	"time"

	"github.com/capstan-fs/capstan/client/internal/lock"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/pipe"
)

const (
	// ObjectOverhead is the memory of an object's entry and of its operation in flight.
	ObjectOverhead = 2048
	// UnbufferedMax stands in for dirty_max on a mount that buffers nothing.
	UnbufferedMax = 64 << 20
	// minMemory leaves room for the overhead under a dirty_max of a few bytes.
	minMemory = 16 << 10
	// flushPause is the least time between two flushes of all files that nobody waits for.
	flushPause = int64(5 * time.Millisecond)
)

// Usage is what writes take of a Budget.
type Usage struct {
	Bytes, Flying   int64 // buffered data, and the part of it that is on its way
	Memory, Sending int64 // of buffered and unbuffered writes with their overhead, and that part
}

// Budget keeps the writes of all files within dirty_max.
type Budget struct {
	Max     int64 // dirty_max; negative: nothing is buffered
	Ceiling int64 // to which a fast or long link may raise that
	// Mirrored returns the size of the buffers' copies in the mount's state, to which the limit applies too. A
	// copy has whole blocks, and is larger than a buffer of scattered bytes. The function may be nil.
	Mirrored func() int64

	grown atomic.Int64
	seq   atomic.Uint64 // counts buffered writes

	mu         lock.Leaf
	used       Usage
	reserved   Need
	copying    int64 // read for copy_file_range and not yet written
	peak       int64
	freed      op.Event
	flushedAt  int64
	flushedSeq uint64
	pipe       pipe.Meter
	pacer      pacer
}

// Need is what one write may come to take.
type Need struct {
	Bytes, Memory int64
	Space         uint64 // on the OSDs
}

// Verdict is the answer to a request for room.
type Verdict struct {
	Fits     bool
	FlushAll bool            // the caller is to begin the write-back of all files
	Freed    <-chan struct{} // unless it fits: closed when it may
	Others   uint64          // space that concurrent writes are about to charge
}

// Configured is dirty_max or its stand-in, whatever the link needs.
func (b *Budget) Configured() int64 {
	if b.Max <= 0 {
		return UnbufferedMax
	}
	return b.Max
}

// Limit is the memory that writes may take.
func (b *Budget) Limit() int64 {
	if b.Max <= 0 {
		return b.Configured()
	}
	return max(b.Max, b.grown.Load())
}

// Seq is the number of the last buffered write.
func (b *Budget) Seq() uint64 { return b.seq.Load() }

// Reserve keeps room for a write until Cancel, if it fits. One write always fits, however large.
// Write-back begins at half of the limit.
func (b *Budget) Reserve(n Need, now int64) Verdict {
	b.mu.Lock()
	defer b.mu.Unlock()
	v := b.judge(n, now)
	if r := &b.reserved; v.Fits {
		*r = Need{r.Bytes + n.Bytes, r.Memory + n.Memory, r.Space + n.Space}
	}
	return v
}

func (b *Budget) judge(n Need, now int64) (v Verdict) {
	u, memory := &b.used, b.used.Memory+b.reserved.Memory
	if b.Mirrored != nil {
		memory = max(memory, b.Mirrored()+b.reserved.Memory)
	}
	data, dataLimit := u.Bytes+b.reserved.Bytes+n.Bytes, b.Limit()
	total, limit := memory+b.copying+n.Memory, max(dataLimit, minMemory)
	v.Fits, v.Others = data <= dataLimit && total <= limit || memory == 0, b.reserved.Space
	half := data-u.Flying > dataLimit/2 || total-u.Sending > limit/2
	if !v.Fits && u.Sending == 0 || half && now-b.flushedAt > flushPause {
		v.FlushAll = b.flushDue(now)
	}
	if !v.Fits {
		v.Freed = b.freed.Next()
	}
	return v
}

// Cancel ends a reservation. By then the write has been added, or it has given up.
func (b *Budget) Cancel(n Need) {
	b.mu.Lock()
	defer b.mu.Unlock()
	r := &b.reserved
	*r = (Need{r.Bytes - n.Bytes, r.Memory - n.Memory, r.Space - n.Space})
	if b.used.Sending == 0 {
		b.freed.Wake() // nothing else would wake those that the reservation has kept out
	}
}

// FlushDue reports whether anything was buffered since all files were last flushed.
func (b *Budget) FlushDue(now int64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.flushDue(now)
}

func (b *Budget) flushDue(now int64) bool {
	before := b.flushedSeq
	b.flushedAt, b.flushedSeq = now, b.Seq()
	return b.flushedSeq != before
}

// Add changes the usage by d.
func (b *Budget) Add(d Usage) {
	b.mu.Lock()
	defer b.mu.Unlock()
	u := &b.used
	*u = Usage{u.Bytes + d.Bytes, u.Flying + d.Flying, u.Memory + d.Memory, u.Sending + d.Sending}
	if d.Memory > 0 {
		b.peak = max(b.peak, u.Memory+b.copying)
	}
	if d.Bytes < 0 || d.Sending < 0 {
		b.freed.Wake()
	}
}

// Freed returns a channel that is closed when room is freed.
func (b *Budget) Freed() <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.freed.Next()
}

// BeginCopy takes n bytes for the data of a copy, if they fit. Copies take half of the limit at most,
// because they need the other half to write.
func (b *Budget) BeginCopy(n, now int64) Verdict {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.copying > 0 && b.copying+n > b.Limit()/2 {
		return Verdict{Freed: b.freed.Next()}
	}
	v := b.judge(Need{Memory: n}, now)
	if v.Fits {
		b.copying += n
	}
	return v
}

// Wake makes all who wait for room look again.
func (b *Budget) Wake() { b.EndCopy(0) }

// EndCopy returns what BeginCopy took.
func (b *Budget) EndCopy(n int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.copying -= n
	b.freed.Wake()
}

// Used returns the usage, with copies in its Memory, and the most that this has been.
func (b *Budget) Used() (u Usage, peak int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	u = b.used
	u.Memory += b.copying
	return u, b.peak
}
