package author

import (
	"slices"

	"github.com/capstan-fs/capstan/client/internal/extent"
)

// maxRuns limits the runs of a file. Beyond it, the older half becomes one.
const maxRuns = 256

// Run is writes of one author to a file, between which the client has changed nothing else.
type Run struct {
	By    Author
	At    Order        // of the first write
	Range extent.Range // spans all of them, and what a truncation has cut off
	Size  uint64       // of the file afterwards
	Attrs bool         // size or times were set, which no data shows

	// Stores says that the kernel has written back a mapping. The program has made the stores earlier.
	Stores Stores

	// others are the further sessions of a run that stands for several. The slice is replaced and never changed.
	others []Author
}

// Stores describes those to a mapping, which the client does not see. The zero value stands for none.
type Stores struct {
	Any   bool
	Since Order // they follow this point; 0: that is unknown
}

// AddStores makes r the write-back of a mapping, which may carry the stores of each of its programs.
func (r *Run) AddStores(s Stores, mappers []Author) {
	r.Stores = s
	for _, by := range mappers {
		r.addAuthor(by)
	}
}

// Authors begins with By.
func (r Run) Authors() []Author { return append([]Author{r.By}, r.others...) }

// addAuthor merges only the processes of one user and session. An author without those would stand for every
// program of the host.
func (r *Run) addAuthor(by Author) {
	sameSession := func(a Author) bool { return a.UID == by.UID && a.Session == by.Session }
	switch i := slices.IndexFunc(r.others, sameSession); {
	case sameSession(r.By):
		r.By = Either(r.By, by)
	case i < 0 && len(r.others) < maxWriters:
		r.others = append(slices.Clip(r.others), by)
	case i >= 0 && r.others[i] != Either(r.others[i], by):
		r.others = slices.Clone(r.others)
		r.others[i] = Either(r.others[i], by)
	}
}

func (r *Run) absorb(next Run) {
	r.addAuthor(next.By)
	for _, by := range next.others {
		r.addAuthor(by)
	}
	if next.Stores.Any && (!r.Stores.Any || next.Stores.Since < r.Stores.Since) {
		r.Stores = next.Stores
	}
	r.Size = next.Size
	r.Attrs = r.Attrs || next.Attrs
	if r.Range.Len() == 0 {
		r.Range = next.Range
	} else if next.Range.Len() > 0 {
		r.Range = extent.Between(min(r.Range.Off, next.Range.Off), max(r.Range.End, next.Range.End))
	}
}

// Writes is the recent history of one file. It begins again after a truncation.
type Writes struct {
	runs     []Run
	last     Order
	truncSeq uint32
}

// Add records a write. With clean, all earlier ones are durable.
func (w *Writes) Add(write Run, truncSeq uint32, clean bool) {
	if clean || truncSeq != w.truncSeq {
		w.runs = w.runs[:0]
		w.truncSeq = truncSeq
	}
	if len(w.runs) == maxRuns {
		for _, old := range w.runs[1 : maxRuns/2] {
			w.runs[0].absorb(old)
		}
		w.runs = slices.Delete(w.runs, 1, maxRuns/2)
	}
	if n := len(w.runs); n > 0 && w.runs[n-1].By == write.By && write.At == w.last+1 {
		w.runs[n-1].absorb(write)
	} else {
		w.runs = append(w.runs, write)
	}
	w.last = write.At
}

// Precede reports whether the history began before a point. w may be nil.
func (w *Writes) Precede(at Order) bool { return w != nil && len(w.runs) > 0 && w.runs[0].At < at }

// Spans reports whether a run before the last one spans a part of r.
func (w *Writes) Spans(r extent.Range) bool {
	return slices.ContainsFunc(w.runs[:len(w.runs)-1], func(run Run) bool { return run.Range.Overlaps(r) })
}

// Latest returns the last write, or 0 for its order. w may be nil.
func (w *Writes) Latest() (Author, Order) {
	if w == nil || len(w.runs) == 0 {
		return Author{}, 0
	}
	return w.runs[len(w.runs)-1].By, w.last
}

// Runs returns a copy of the history, oldest first. w may be nil.
func (w *Writes) Runs(truncSeq uint32) []Run {
	if w == nil || truncSeq != w.truncSeq {
		return nil
	}
	return slices.Clone(w.runs)
}
