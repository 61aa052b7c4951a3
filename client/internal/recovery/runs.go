package recovery

import (
	"slices"

	"github.com/capstan-fs/capstan/client/internal/author"
	"github.com/capstan-fs/capstan/client/internal/extent"
)

// dropStoredRuns leaves the runs of which something can be lost. What a later truncation has cut off is
// no longer buffered, and yet not stored.
func (f *strandedFile) dropStoredRuns() {
	all := slices.Clone(f.runs)
	f.runs = slices.DeleteFunc(f.runs, func(run author.Run) bool {
		overlaps := func(e extent.Extent) bool { return run.Range.Overlaps(extent.At(e.Off, len(e.Data))) }
		cutsOff := func(later author.Run) bool {
			return later.Attrs && later.At > run.At && later.Range.Overlaps(run.Range)
		}
		needed := run.Attrs || slices.ContainsFunc(f.data, overlaps) || slices.ContainsFunc(all, cutsOff)
		return !f.unstored || f.recoverable || !needed
	})
}

// hasDue reports whether something may be put back now. Without runs, that is the size and times of
// stored data, which depend on no other change.
func (f *strandedFile) hasDue() bool { return f.unstored && (f.due > f.restored || len(f.runs) == 0) }

// dataOf returns what turns the file after runs[:from] into the file after runs[:to]. Bytes that no run
// spans go with the last.
func (f *strandedFile) dataOf(from, to int) extent.List {
	ranges := make([]extent.Range, to)
	for i := range ranges {
		ranges[i] = f.runs[i].Range
	}
	if to == len(f.runs) {
		return f.data.Within(slices.Concat(ranges[from:], extent.Whole.Without(ranges)))
	}
	data := f.data.Within(ranges[from:]).Within([]extent.Range{extent.Between(0, f.runs[to-1].Size)})
	return f.overwrites.Before(f.runs[to].At, data)
}

// lostRuns returns the first run that is not due and is covered, and all after it. It includes those that
// they have truncated or overwritten, if the earlier data is not known.
func (f *strandedFile) lostRuns(covered func(author.Run) bool) []author.Run {
	runs := f.runs[f.due:]
	first := slices.IndexFunc(runs, covered)
	if first < 0 {
		return nil
	}
	for i := first - 1; i >= 0; i-- {
		destroys := func(later author.Run) bool {
			return later.Range.Overlaps(runs[i].Range) && (later.Attrs || !f.overwrites.Complete(later.At))
		}
		if slices.ContainsFunc(runs[first:], destroys) {
			first = i
		}
	}
	return runs[first:]
}
