package figures

import (
	"encoding/xml"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/bench/internal/fsbench"
	"github.com/capstan-fs/capstan/bench/internal/ranks"
)

// example has a win, a loss, a draw, and a workload that the rival gets wrong.
func example() results {
	return results{
		Sizes:   sizes{Trials: 5},
		Missing: []string{"CephFS"},
		Pauses:  map[string]pause{serverLoss: {4.11, 4.5}},
		Peers: []peerResults{
			{Title: "Capstan", Workloads: map[string]fsbench.Summary{
				"small-write": {Rate: 8371, CPUMicros: 175, Spread: 1.1},
				"seq-write":   {Rate: 100, Spread: 1.2},
				"unlink":      {Rate: 120, Spread: 1.9},
				"append-2":    {Rate: 583, Spread: 1.2},
			}},
			{Title: "MooseFS", Rival: true, Workloads: map[string]fsbench.Summary{
				"small-write": {Rate: 665, CPUMicros: 2500, Spread: 1},
				"seq-write":   {Rate: 400, Spread: 1.3},
				"unlink":      {Rate: 100, Spread: 1.1},
				"append-2":    {Fault: "incoherent"},
			}},
		},
	}
}

func wantText(t *testing.T, got string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(got, part) {
			t.Errorf("no %q in\n%s", part, got)
		}
	}
}

func TestNumbersKeepThreeDigits(t *testing.T) {
	for value, want := range map[float64]string{15941: "15900", 96.34: "96.3", 0.07123: "0.0712", 2: "2.00", 0: "0"} {
		if got := number(value, 3); got != want {
			t.Errorf("%v: got %s, want %s", value, got, want)
		}
	}
}

func TestComparisonHasRatiosOnlyForCorrectResults(t *testing.T) {
	rows := []workload{{name: "small-write", title: "Write"}, {name: "append-2", title: "Append"}}
	wantText(t, comparison(example(), rows, rate),
		"| workload | Capstan | MooseFS | ratio |\n|---|--:|--:|--:|\n",
		"| Write (`small-write`) | 8370 | 665 | 13 |\n",
		"| Append (`append-2`) | 583 | incoherent |  |\n")
}

func TestHeadlineCountsWinsAndLosses(t *testing.T) {
	wantText(t, headline(example()),
		"Against MooseFS, Capstan is clearly faster in 1 of 3 workloads and clearly slower in 1.",
		"with 7.0 % of the CPU time")
	wantText(t, pauseHeadline(example()), "pause for 4.1 s")
}

func TestProgramsAreListedInMilliseconds(t *testing.T) {
	r := example()
	r.Peers[0].Workloads["run-tar"] = fsbench.Summary{Rate: 8}
	r.Peers[1].Workloads["run-tar"] = fsbench.Summary{Fault: "error"}
	wantText(t, programTable(r), "| Capstan | MooseFS |\n", " | 125 | error |\n")
}

func TestConditionsNameMissingPeersAndNoise(t *testing.T) {
	wantText(t, conditions(example()), "CephFS was not installed", "typically had 1.2 times", "at most 1.9 times")
}

func TestPausesGoFromFaultTimesToTheTable(t *testing.T) {
	output := "| row | fault | median of 5 | worst | target |\n"
	for i, f := range faults {
		output += fmt.Sprintf("| %s | a fault | %d.25 s | %d.50 s | 5 s |\n", f.id, i, i)
	}
	r := example()
	var err error
	r.Pauses, err = parsePauses(output)
	if err != nil {
		t.Fatal(err)
	}
	wantText(t, pauseTable(r), "median of 5 trials", "| The active MDS crashes | 2.25 s | 2.50 s |\n")

	_, err = parsePauses(strings.Replace(output, "2.25 s | 2.50 s", "failed |", 1))
	if err == nil {
		t.Error("a failed row is accepted")
	}
}

func TestChartScalesBarsAndDrawsNoneForAFault(t *testing.T) {
	svg := chart(example(), []workload{{name: "seq-write", title: "Write & sync", unit: " MB/s"}, {name: "append-2"}})
	var image struct {
		Rects []struct {
			Class string `xml:"class,attr"`
			Width int    `xml:"width,attr"`
		} `xml:"rect"`
	}
	if err := xml.Unmarshal([]byte(svg), &image); err != nil {
		t.Fatal(err)
	}
	var bars []string
	for _, rect := range image.Rects[1:] { // the first is the background
		bars = append(bars, fmt.Sprint(rect.Class, " ", rect.Width))
	}
	if want := []string{"ours 50", "rival 200", "ours 200"}; !slices.Equal(bars, want) {
		t.Errorf("bars are %q, want %q", bars, want)
	}
	wantText(t, svg, ">400 MB/s<", ">incoherent<")
}

func TestOnlyTheMarkedTextIsReplaced(t *testing.T) {
	const begin, other = "<!-- figures: a -->\n", "<!-- figures: b -->\nkept\n<!-- end -->\n"
	s := section{name: "a"}
	got, err := s.replace("top\n"+begin+"old\n<!-- end -->\n"+other, "new\n")
	if want := "top\n" + begin + "\nnew\n\n<!-- end -->\n" + other; err != nil || got != want {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
	for _, page := range []string{other, begin, begin + other, begin + begin + "<!-- end -->\n"} {
		if _, err := s.replace(page, "new\n"); err == nil {
			t.Errorf("%q is accepted", page)
		}
	}
}

func TestRanksAreComparedWithOneOfTheSamePeer(t *testing.T) {
	r := results{Ranks: []ranks.Result{
		{Peer: "ceph", Load: "wide", Ranks: 1, Rate: 10},
		{Peer: "capstan", Load: "wide", Ranks: 1, Rate: 100, CPUMicros: 50},
		{Peer: "capstan", Load: "wide", Ranks: 4, Pinned: true, Rate: 400},
		{Peer: "capstan", Load: "wide", Ranks: 8, Rate: 650, CPUMicros: 55},
		{Peer: "ceph", Load: "wide", Ranks: 4, Rate: 12},
	}}
	wantText(t, steadyRankTable(r), "--:|\n| 240 directories (`wide`) | 100 | 4.0 |  |  | 6.5 | 1.1 |\n")
	wantText(t, rankChart(r), ">4.0 times<", ">1.2 times<", ">not measured<")
}

func TestTheManualHasAPlaceForEverySection(t *testing.T) {
	for _, p := range parts {
		pages := map[string]string{}
		for _, s := range p.sections {
			text, err := os.ReadFile("../../../" + s.page)
			if err != nil {
				t.Fatal(err)
			}
			pages[s.page] = string(text)
		}
		files, err := p.rewrite(example(), pages)
		if err != nil {
			t.Fatal(err)
		}
		for _, s := range p.sections {
			wantText(t, files[s.page], s.write(example()))
		}
	}
}
