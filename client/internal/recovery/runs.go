package recovery

import (
	"slices"

	"github.com/capstan-fs/capstan/client/internal/author"
	"github.com/capstan-fs/capstan/client/internal/extent"
)

// dropStoredRuns leaves the runs of which something can be lost.
func (f *strandedFile) dropStoredRuns() {
	f.runs = slices.DeleteFunc(f.runs, func(run author.Run) bool {
		overlaps := func(e extent.Extent) bool { return run.Range.Overlaps(extent.At(e.Off, len(e.Data))) }
		return !f.unstored || f.recoverable || !run.Attrs && !slices.ContainsFunc(f.data, overlaps)
	})
}

// hasDue reports whether something may be put back now. Without runs, that is the size and times of
// stored data, which depend on no other change.
func (f *strandedFile) hasDue() bool { return f.unstored && (f.due > f.restored || len(f.runs) == 0) }

// dataOf returns the data of runs[from:to]. A byte belongs to the first run that spans it, or else to the last.
func (f *strandedFile) dataOf(from, to int) (data extent.List) {
	ranges := make([]extent.Range, to)
	for i := range ranges {
		ranges[i] = f.runs[i].Range
	}
	others := ranges[:from]
	if to < len(f.runs) {
		others = slices.Concat(others, extent.Whole.Without(ranges))
	}
	wanted := extent.Whole.Without(others)
	for _, e := range f.data {
		for _, r := range wanted {
			if off, end := max(r.Off, e.Off), min(r.End, e.End()); off < end {
				data = append(data, extent.Extent{Off: off, Data: e.Data[off-e.Off : end-e.Off]})
			}
		}
	}
	return data
}

// lostRuns returns the first run that is covered, and all after it. It includes those that they have
// overwritten, whose data the buffer no longer has.
func lostRuns(runs []author.Run, covered func(author.Run) bool) []author.Run {
	first := slices.IndexFunc(runs, covered)
	if first < 0 {
		return nil
	}
	for i := first - 1; i >= 0; i-- {
		if slices.ContainsFunc(runs[first:], func(later author.Run) bool { return later.Range.Overlaps(runs[i].Range) }) {
			first = i
		}
	}
	return runs[first:]
}
