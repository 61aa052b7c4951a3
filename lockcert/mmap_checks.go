package lockcert

import (
	"fmt"
	"slices"
	"strings"
)

const pageBytes = 4096

// mappedPage makes a file of one page, which two workers open and map.
func (t *T) mappedPage() []*W {
	w := t.file("f", 2)
	w[0].ok(pwrite(0, 0, strings.Repeat("-", pageBytes)))
	for _, x := range w {
		x.ok(fstat(0)) // a page fault does not ask for the size
		x.ok(Step{Op: "mmap", Len: pageBytes})
	}
	return w
}

func lockedRows(t *T) {
	w, flock, rows := t.mappedPage(), kinds[0], ""
	for i := range 6 {
		x, row, at := w[i%2], fmt.Sprintf("row%d", i), int64(len(rows))
		x.ok(wait(flock.exclusive()))
		x.says(rows+"-", Step{Op: "load", Len: at + 1})
		x.ok(Step{Op: "store", Off: at, Data: row})
		x.ok(Step{Op: "fsync"})
		x.ok(flock.unlock())
		rows += row
	}
	w[0].says(rows, pread(0, 0, int64(len(rows))))
}

func writeBesideMapping(t *T) {
	w := t.mappedPage()
	store := Step{Op: "store", Off: pageBytes / 2, Data: "x"}
	t.again(func(round int) {
		var writes []Step
		for i := range racesPerRound {
			writes = append(writes, pwrite(0, 0, fmt.Sprintf("%5d.%2d", round, i)), Step{Op: "fsync"}, pread(0, 0, 8))
		}
		all, written := t.raceOK(writes, slices.Repeat([]Step{store}, 100*racesPerRound)), 0
		for i, e := range all {
			switch {
			case e.Op == "pwrite":
				written = i
			case e.Op == "pread" && e.Out != all[written].Data:
				t.blame(all, "a synced write was undone", written, i)
			}
		}
		t.trace = nil
		w[1].ok(store)
		w[0].ok(pwrite(0, 0, "the last"))
		w[1].ok(Step{Op: "fsync"})
		w[0].says("the last", pread(0, 0, 8))
	})
}
