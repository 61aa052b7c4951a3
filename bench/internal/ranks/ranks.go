// Package ranks measures how well a file system uses several ranks, with real daemons and mounts. Each
// MDS gets only a few percent of a core, so the ranks are the bottleneck on any machine. A load starts
// on an idle cluster, and runs on one rank, on several with ideal pins, and on several with no pin.
package ranks

import (
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/bench/internal/rig"
)

// setup is a number of ranks, and whether the directories are pinned.
type setup struct {
	Ranks  int
	Pinned bool
}

func parseSetup(text string) setup {
	number, pinned := strings.CutSuffix(text, "pin")
	ranks, err := strconv.Atoi(number)
	if err != nil || ranks < 1 {
		rig.Failf("-runs: %q is not a number of ranks, such as 4 or 4pin", text)
	}
	return setup{ranks, pinned}
}

func (s setup) balanced() bool { return s.Ranks > 1 && !s.Pinned }

// Result is one run of a load.
type Result struct {
	Peer, Load string
	Ranks      int
	Pinned     bool
	Rate       float64 // operations a second, once the balancer has had its time
	WholeRate  float64 // from the start
	CPUMicros  float64 // of all ranks for an operation, from the start, beyond what they take when idle
}

type config struct {
	clients, percent, files int
	settle, span            time.Duration
}

// Run is the sub-command ranks.
func Run() {
	var c config
	only := flag.String("only", "private,wide,shared,untar", "the `loads`, of "+strings.Join(loadNames(), ", "))
	runs := flag.String("runs", "1,4pin,4", "numbers of `ranks`; with \"pin\" they get ideal pins")
	clients := rig.Count("clients", 12, "mounts")
	percent := rig.Count("cap", 3, "`percent` of a core for each MDS")
	files := rig.Count("files", 2000, "files of the load flat")
	flag.DurationVar(&c.settle, "settle", 20*time.Second, "`time` that the balancer gets")
	flag.DurationVar(&c.span, "span", 8*time.Second, "`time` that is measured after that")
	reuse := flag.Bool("reuse", false, "run all loads on one cluster, where moves also pay for what earlier loads have left")
	lineup := rig.SetupLineup("capstan")
	c.clients, c.percent, c.files = *clients, *percent, *files
	chosen := chooseLoads(rig.List(*only))
	var setups []setup
	for _, text := range rig.List(*runs) {
		setups = append(setups, parseSetup(text))
	}

	perCluster := 1
	if *reuse {
		perCluster = len(loads)
	}
	var results []Result
	lineup.Alternate(func(i int, p rig.Peer) {
		for _, s := range setups {
			for some := range slices.Chunk(chosen, perCluster) {
				rig.Scope(func() { results = append(results, c.measure(lineup.Names[i], p, s, some)...) })
			}
		}
	})
	rig.Must(os.WriteFile(ResultsFile(lineup.Out), rig.Get(json.Marshal(Medians(results))), 0o644))
	lineup.Report(func(w io.Writer) error {
		_, err := io.WriteString(w, table(Medians(results)))
		return err
	})
}

// ResultsFile names the file in which Run leaves the medians, as JSON.
func ResultsFile(out string) string { return out + "/ranks.json" }

func (c config) measure(peer string, p rig.Peer, s setup, loads []load) (results []Result) {
	cl := startCluster(c, p, s)
	for _, l := range loads {
		r := cl.run(l)
		r.Peer, r.Load, r.Ranks, r.Pinned = peer, l.name, s.Ranks, s.Pinned
		results = append(results, r)
	}
	return results
}

func (r Result) sameRun(other Result) bool {
	return r.Peer == other.Peer && r.Load == other.Load && r.Ranks == other.Ranks && r.Pinned == other.Pinned
}

// Medians merges the rounds.
func Medians(all []Result) (merged []Result) {
	for _, r := range all {
		if slices.ContainsFunc(merged, r.sameRun) {
			continue
		}
		var rates, wholeRates, cpu []float64
		for _, other := range all {
			if r.sameRun(other) {
				rates = append(rates, other.Rate)
				wholeRates = append(wholeRates, other.WholeRate)
				cpu = append(cpu, other.CPUMicros)
			}
		}
		r.Rate, r.WholeRate, r.CPUMicros = rig.Median(rates), rig.Median(wholeRates), rig.Median(cpu)
		merged = append(merged, r)
	}
	return merged
}

// table relates each run to the first of its peer and load.
func table(results []Result) string {
	text := "| peer | load | ranks | pins | per second | times the first | from the start | MDS CPU µs | times the first |\n" +
		"|---|---|--:|---|--:|--:|--:|--:|--:|\n"
	for _, r := range results {
		first := results[slices.IndexFunc(results, func(other Result) bool { return other.Peer == r.Peer && other.Load == r.Load })]
		text += fmt.Sprintf("| %s | %s | %d | %v | %.0f | %.2f | %.2f | %.0f | %.2f |\n", r.Peer, r.Load, r.Ranks, r.Pinned,
			r.Rate, r.Rate/first.Rate, r.WholeRate/first.WholeRate, r.CPUMicros, r.CPUMicros/first.CPUMicros)
	}
	return text
}
