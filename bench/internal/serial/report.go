package serial

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// report is what the probe sends.
type report struct {
	CPUNs    int64 // of the process, without ProbeNs
	ProbeNs  int64
	Unlisted int
	Records  []record
}

// record is the CPU time of one goroutine, or that for which one lock was held.
type record struct {
	Goroutine bool
	Ns, Count int64
	Sites     map[string]int64 // who locked it, or the goroutine's function
}

// pools are goroutines that any number of threads can run at once. How much one of them does
// follows from the number of cores, and limits nothing.
var pools = []string{"runtime.gcBgMarkWorker", "runtime.gcBgMarkStartWorkers", "fuse.(*workers).loop"}

func (r record) sites() []string {
	return slices.SortedFunc(maps.Keys(r.Sites), func(a, b string) int { return cmp.Compare(r.Sites[b], r.Sites[a]) })
}

func (r record) name() string {
	if len(r.Sites) == 0 {
		return "none"
	}
	return r.sites()[0]
}

func (r record) pooled() bool {
	return r.Goroutine && slices.ContainsFunc(pools, func(p string) bool { return strings.HasPrefix(r.name(), p) })
}

// ranked returns the locks or the goroutines, the busiest first.
func (p *report) ranked(goroutines bool) []record {
	all := slices.DeleteFunc(slices.Clone(p.Records), func(r record) bool { return r.Goroutine != goroutines })
	slices.SortFunc(all, func(a, b record) int { return cmp.Compare(b.Ns, a.Ns) })
	return all
}

func (p *report) share(ns int64) string {
	return fmt.Sprintf("%.1f %%", 100*float64(ns)/float64(p.CPUNs))
}

const tableHead = "| workload | CPU of the mount | busiest lock | busiest goroutine outside pools |\n|---|---|---|---|\n"

func (p *report) row(workload string) string {
	busiest := func(all []record) string {
		r := append(slices.DeleteFunc(all, record.pooled), record{})[0]
		return fmt.Sprintf("%s `%s`", p.share(r.Ns), r.name())
	}
	return fmt.Sprintf("| %s | %d ms | %s | %s |\n", workload, p.CPUNs/1e6, busiest(p.ranked(false)), busiest(p.ranked(true)))
}

// details lists the top locks and goroutines. Of those with one name it shows the busiest.
func (p *report) details(workload string, top int) string {
	w := &strings.Builder{}
	fmt.Fprintf(w, "%s: %d ms of CPU, besides %d ms of the probe\n", workload, p.CPUNs/1e6, p.ProbeNs/1e6)
	for _, goroutines := range []bool{false, true} {
		byName := map[string][]record{}
		var names []string
		for _, r := range p.ranked(goroutines) {
			if byName[r.name()] == nil {
				names = append(names, r.name())
			}
			byName[r.name()] = append(byName[r.name()], r)
		}
		for _, name := range names[:min(top, len(names))] {
			p.describe(w, byName[name])
		}
	}
	return w.String()
}

func (p *report) describe(w *strings.Builder, alike []record) {
	r, kind, sum := alike[0], "lock", int64(0)
	if r.pooled() {
		kind = "pool"
	} else if r.Goroutine {
		kind = "goroutine"
	}
	fmt.Fprintf(w, "  %-9s %7s  %s", kind, p.share(r.Ns), r.name())
	for _, r := range alike {
		sum += r.Ns
	}
	if len(alike) > 1 {
		fmt.Fprintf(w, " (%d of them have %s)", len(alike), p.share(sum))
	}
	if !r.Goroutine {
		fmt.Fprintf(w, ", %d times for %d ns", r.Count, r.Ns/r.Count)
	}
	fmt.Fprintln(w)
	if sites := r.sites(); len(sites) > 1 && r.Ns > p.CPUNs/50 {
		for _, site := range sites[:min(6, len(sites))] {
			fmt.Fprintf(w, "%26s  %s\n", p.share(r.Sites[site]), site)
		}
	}
}
