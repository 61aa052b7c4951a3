package logs

import (
	"bytes"
	"io"
	"sync"
	"time"
)

const (
	maxQueuedBytes = 1 << 20
	// Callers wait for the output for at most maxWait at a time, and for one part in waitShare overall.
	maxWait   = 250 * time.Millisecond
	waitShare = 20
)

// A queue keeps a slow, blocked or failing output from holding up those who log.
//
// While the output keeps up, Write returns after its line is written, so that a panic or SIGKILL loses
// nothing. Otherwise lines wait in memory, and the oldest are dropped to make room.
type queue struct {
	out    io.Writer
	notice func(dropped int) []byte // the line that stands for dropped ones
	torn   bool                     // the output ends within a line; only drain uses it

	mu      sync.Mutex
	lines   [][]byte
	bytes   int
	dropped int           // since the last notice
	drained chan struct{} // closed when drain ends; nil if it does not run
	paidAt  time.Time     // when the callers' waits so far will be within their share
}

// Write takes one line, and never fails.
func (q *queue) Write(line []byte) (int, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.lines = append(q.lines, bytes.Clone(line))
	q.bytes += len(line)
	for q.bytes > maxQueuedBytes && len(q.lines) > 1 {
		q.pop()
		q.dropped++
	}
	if q.drained != nil { // the output is behind
		return len(line), nil
	}
	q.drained = make(chan struct{})
	go q.drain()
	began := time.Now()
	debt := max(0, q.paidAt.Sub(began))
	q.await(maxWait - debt/waitShare)
	q.paidAt = began.Add(min(debt+time.Since(began)*waitShare, maxWait*waitShare))
	return len(line), nil
}

// flush waits for the queued lines to be written, up to a limit.
func (q *queue) flush(limit time.Duration) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.drained != nil {
		q.await(limit)
	}
}

// await releases mu until drain ends or the limit has passed.
func (q *queue) await(limit time.Duration) {
	drained := q.drained
	q.mu.Unlock()
	defer q.mu.Lock()
	select {
	case <-drained:
	case <-time.After(limit):
	}
}

func (q *queue) pop() []byte {
	line := q.lines[0]
	q.lines[0] = nil
	q.lines = q.lines[1:]
	q.bytes -= len(line)
	return line
}

func (q *queue) drain() {
	q.mu.Lock()
	defer q.mu.Unlock()
	for len(q.lines) > 0 {
		line := q.pop()
		dropped := q.dropped
		q.dropped = 0
		q.mu.Unlock()
		if dropped > 0 && q.put(q.notice(dropped)) {
			dropped = 0
		}
		if !q.put(line) {
			dropped++
		}
		q.mu.Lock()
		q.dropped += dropped
	}
	close(q.drained)
	q.drained = nil
}

// put reports whether the output took the whole line. There is nowhere to report why it did not.
func (q *queue) put(line []byte) bool {
	if q.torn {
		line = append([]byte("\n"), line...)
	}
	n, err := q.out.Write(line)
	if n > 0 {
		q.torn = line[n-1] != '\n'
	}
	return err == nil
}
