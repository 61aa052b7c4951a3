package figures

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/capstan-fs/capstan/bench/internal/fsbench"
)

// metric picks one figure of a workload.
type metric func(fsbench.Summary) float64

func rate(s fsbench.Summary) float64      { return s.Rate }
func cpuMicros(s fsbench.Summary) float64 { return s.CPUMicros }
func p99Millis(s fsbench.Summary) float64 { return s.P99Micros / 1000 }

// number rounds to a count of significant digits, and never uses an exponent.
func number(value float64, digits int) string {
	if value <= 0 {
		return "0"
	}
	decimals := digits - 1 - int(math.Floor(math.Log10(value)))
	scale := math.Pow10(decimals)
	return strconv.FormatFloat(math.Round(value*scale)/scale, 'f', max(decimals, 0), 64)
}

// ratio divides Capstan's figure by a rival's. It is not valid unless both gave correct results.
func (r results) ratio(rival peerResults, name string, m metric) (value float64, valid bool) {
	ours := m(r.capstan().Workloads[name])
	theirs := m(rival.Workloads[name])
	if ours == 0 || theirs == 0 {
		return 0, false
	}
	return ours / theirs, true
}

func tableRow(cells ...string) string { return "| " + strings.Join(cells, " | ") + " |\n" }

// tableHead aligns all columns but the first to the right.
func tableHead(titles ...string) string {
	return tableRow(titles...) + "|---|" + strings.Repeat("--:|", len(titles)-1) + "\n"
}

// comparison has a column for each peer, and after each rival the ratio to it.
func comparison(r results, rows []workload, m metric) string {
	titles := []string{"workload"}
	for _, p := range r.Peers {
		titles = append(titles, p.Title)
		if p.Rival {
			titles = append(titles, "ratio")
		}
	}
	text := tableHead(titles...)
	for _, w := range rows {
		cells := []string{fmt.Sprintf("%s (`%s`)", w.title, w.name)}
		for _, p := range r.Peers {
			cells = append(cells, figureCell(p.Workloads[w.name], m))
			if p.Rival {
				cells = append(cells, ratioCell(r.ratio(p, w.name, m)))
			}
		}
		text += tableRow(cells...)
	}
	return text
}

func figureCell(s fsbench.Summary, m metric) string {
	if s.Fault != "" {
		return s.Fault
	}
	return number(m(s), 3)
}

func ratioCell(value float64, valid bool) string {
	if !valid {
		return ""
	}
	return number(value, 2)
}

func pauseTable(r results) string {
	text := tableHead("fault", fmt.Sprintf("median of %d trials", r.Sizes.Trials), "worst")
	for _, f := range faults {
		p := r.Pauses[f.id]
		text += tableRow(f.title, fmt.Sprintf("%.2f s", p.MedianSeconds), fmt.Sprintf("%.2f s", p.WorstSeconds))
	}
	return text
}

// setting says what was measured, when and where.
func setting(r results) string {
	var versions []string
	for _, p := range append([]peerResults{r.capstan()}, r.rivals()...) {
		versions = append(versions, p.Title+" "+p.Version)
	}
	text := fmt.Sprintf("- Measured on %s: %s.\n", r.Date, strings.Join(versions, ", "))
	for _, title := range r.Missing {
		text += fmt.Sprintf("- %s was not installed, and is left out.\n", title)
	}
	return text + fmt.Sprintf("- The machine has %d cores (%s) and runs Linux %s.\n",
		r.Machine.Cores, r.Machine.Processor, r.Machine.Kernel)
}

// conditions adds the sizes, and how steady the machine was.
func conditions(r results) string {
	text := setting(r)
	text += fmt.Sprintf("- A workload has up to %d files for each worker, or one of %d MiB, and starts no call after %g s.\n",
		r.Sizes.Files, r.Sizes.BigMiB, r.Sizes.LimitSeconds)
	spreads := r.spreads()
	return text + fmt.Sprintf("- Figures are medians of %d rounds. The fastest round typically had %.1f times the rate of the\n"+
		"  slowest, and at most %.1f times.\n", r.Sizes.Rounds, spreads[len(spreads)/2], slices.Max(spreads))
}

// spreads returns those of all correct workloads on all peers, sorted.
func (r results) spreads() (spreads []float64) {
	for _, p := range r.Peers {
		for _, s := range p.Workloads {
			if s.Fault == "" {
				spreads = append(spreads, s.Spread)
			}
		}
	}
	slices.Sort(spreads)
	return spreads
}

// clearRatio is the smallest ratio of two rates that counts as a difference.
const clearRatio = 1.4

// headline is the README's summary. It counts the losses as well as the wins.
func headline(r results) string {
	var text string
	for _, rival := range r.rivals() {
		var compared, faster, slower int
		for _, w := range workloads {
			ratio, valid := r.ratio(rival, w.name, rate)
			if !valid {
				continue
			}
			compared++
			if ratio >= clearRatio {
				faster++
			} else if ratio <= 1/clearRatio {
				slower++
			}
		}
		text += fmt.Sprintf("- Against %s, Capstan is clearly faster in %d of %d workloads and clearly slower in %d.\n",
			rival.Title, faster, compared, slower)
		if cpu, valid := r.ratio(rival, "small-write", cpuMicros); valid {
			text += fmt.Sprintf("  It writes a 4 KiB file with %s %% of the CPU time, counting client and servers.\n", number(100*cpu, 2))
		}
	}
	return text
}

func pauseHeadline(r results) string {
	return fmt.Sprintf("When a server stops answering, applications pause for %.1f s and then continue.\n",
		r.Pauses[serverLoss].MedianSeconds)
}
