// Package writelog provides disks that record their writes and flushes. A test runs a procedure once,
// and then rewinds the disks to what a power loss would have left after any of its flushes.
package writelog

import (
	"fmt"
	"maps"
	"math/rand/v2"
)

const pageBytes = 4096

type (
	page    [pageBytes]byte // never changed once it is stored
	address struct {
		disk int
		page int64
	}
	// contents has the pages of all disks. The others are zeros.
	contents map[address]*page
)

func (c contents) set(at address, p *page) {
	if p == nil {
		delete(c, at)
	} else {
		c[at] = p
	}
}

type write struct {
	at   address
	data *page // nil: discarded
}

// Flush is a moment at which one disk made its writes durable.
type Flush struct {
	Disk   int
	writes int // of all disks until then
}

// History is what happened to the disks during a procedure.
type History struct {
	Flushes []Flush // only those that follow a write to their disk

	before contents
	writes []write
}

// String has the number of the disk for each flush.
func (h *History) String() string {
	var text []byte
	for _, f := range h.Flushes {
		text = fmt.Append(text, f.Disk)
	}
	return string(text)
}

// Span numbers the flushes of all disks from the first of this disk to its last.
func (h *History) Span(disk int) (span []int) {
	first, last := len(h.Flushes), -1
	for n, f := range h.Flushes {
		if f.Disk == disk {
			first, last = min(first, n), n
		}
	}
	for n := first; n <= last; n++ {
		span = append(span, n)
	}
	return span
}

// durable returns for each disk how many of all writes precede its last flush, up to flush n.
func (h *History) durable(n int) map[int]int {
	counts := map[int]int{}
	for _, f := range h.Flushes[:n+1] {
		counts[f.Disk] = f.writes
	}
	return counts
}

// after returns the contents after a power loss between flush n and the next. Each write that was
// not flushed survives by chance.
func (h *History) after(n int, chance *rand.Rand) contents {
	issued := len(h.writes)
	if n+1 < len(h.Flushes) {
		issued = h.Flushes[n+1].writes
	}
	c, durable := maps.Clone(h.before), h.durable(n)
	for i, w := range h.writes[:issued] {
		if i < durable[w.at.disk] || chance.IntN(2) == 0 {
			c.set(w.at, w.data)
		}
	}
	return c
}
