package figures

import (
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/bench/internal/ranks"
)

// rankLoad is a load of bench ranks.
type rankLoad struct {
	name, title string
	rival       bool // it also runs on CephFS, and is in the chart
}

// steadyLoads are measured once the balancer has had its time.
var steadyLoads = []rankLoad{
	{"private", "A directory for each client", true},
	{"wide", "240 directories", true},
	{"volume", "Directories in a volume", false},
	{"shared", "One shared directory", true},
	{"untar", "untar and rm -r", true},
}

// shortLoads keep changing their directories, so they are measured from their start.
var shortLoads = []rankLoad{
	{"jobs", "Jobs of 6 s", false},
	{"moving", "A hot spot that moves every 12 s", false},
}

// unspreadLoads gain nothing from a move, and must lose nothing on more ranks.
var unspreadLoads = []rankLoad{
	{"rename", "Renames between the clients' directories", false},
	{"link", "Hard links between them", false},
}

// readLoads are served by read replicas, and measured from their start.
var readLoads = []rankLoad{
	{"imports", "All clients read one tree", false},
	{"flat", "All read from one directory", false},
	{"scan", "Each scans its own trees", false},
}

func rivalLoads() []rankLoad {
	return slices.DeleteFunc(slices.Clone(steadyLoads), func(l rankLoad) bool { return !l.rival })
}

// rankSetup is a column of a table, or a bar of the chart.
type rankSetup struct {
	peer   string
	ranks  int
	pinned bool
}

func (s rankSetup) title() string {
	if s.pinned {
		return fmt.Sprintf("%d, pins", s.ranks)
	}
	return fmt.Sprintf("%d, balancer", s.ranks)
}

// rankRun returns the zero value for a run that was not made.
func (r results) rankRun(l rankLoad, s rankSetup) ranks.Result {
	for _, run := range r.Ranks {
		if run.Load == l.name && (rankSetup{run.Peer, run.Ranks, run.Pinned}) == s {
			return run
		}
	}
	return ranks.Result{}
}

// rankMetric picks one figure of a run.
type rankMetric func(ranks.Result) float64

func settledRate(r ranks.Result) float64 { return r.Rate }
func wholeRate(r ranks.Result) float64   { return r.WholeRate }
func rankCPU(r ranks.Result) float64     { return r.CPUMicros }

// timesOneRank divides a figure by that of the same peer on one rank.
func (r results) timesOneRank(l rankLoad, s rankSetup, m rankMetric) (value float64, valid bool) {
	one, several := m(r.rankRun(l, rankSetup{peer: s.peer, ranks: 1})), r.rankRun(l, s)
	if one == 0 || several.Ranks == 0 {
		return 0, false
	}
	return m(several) / one, true
}

// rankTable has the rate on one rank, the multiples of it, and the balancer's CPU time on the most ranks.
func rankTable(r results, loads []rankLoad, speed rankMetric, setups ...rankSetup) string {
	most := setups[len(setups)-1]
	titles := []string{"load", "1 rank, a second"}
	for _, s := range setups {
		titles = append(titles, s.title())
	}
	text := tableHead(append(titles, fmt.Sprintf("CPU on %d", most.ranks))...)
	for _, l := range loads {
		one := r.rankRun(l, rankSetup{peer: most.peer, ranks: 1})
		if one.Ranks == 0 {
			continue
		}
		cells := []string{fmt.Sprintf("%s (`%s`)", l.title, l.name), number(speed(one), 2)}
		for _, s := range setups {
			cells = append(cells, ratioCell(r.timesOneRank(l, s, speed)))
		}
		text += tableRow(append(cells, ratioCell(r.timesOneRank(l, most, rankCPU)))...)
	}
	return text
}

var ownSetups = []rankSetup{{"capstan", 4, true}, {"capstan", 4, false}, {"capstan", 8, true}, {"capstan", 8, false}}

func steadyRankTable(r results) string { return rankTable(r, steadyLoads, settledRate, ownSetups...) }
func shortRankTable(r results) string  { return rankTable(r, shortLoads, wholeRate, ownSetups...) }

func unspreadRankTable(r results) string {
	return rankTable(r, unspreadLoads, wholeRate, rankSetup{"capstan", 4, false}, rankSetup{"capstan", 8, false})
}

func readRankTable(r results) string {
	return rankTable(r, readLoads, wholeRate, rankSetup{"capstan", 4, false}, rankSetup{"capstan", 8, false})
}

func rivalRankTable(r results) string {
	return rankTable(r, rivalLoads(), settledRate, rankSetup{"ceph", 4, false})
}

func rankConditions(r results) string {
	return setting(r) + fmt.Sprintf("- Each figure is one run. A load is measured for %d s, after %d s for Capstan's balancer\n"+
		"  and %d s for that of CephFS.\n", r.Sizes.SpanSeconds, r.Sizes.SettleSeconds, rivalPatience*r.Sizes.SettleSeconds)
}

// rankChart draws the gains on four ranks.
func rankChart(r results) string {
	rows := []struct {
		name  string
		setup rankSetup
	}{
		{"Capstan", rankSetup{"capstan", 4, false}},
		{"Capstan, pins", rankSetup{"capstan", 4, true}},
		{"CephFS", rankSetup{"ceph", 4, false}},
	}
	var panels []panel
	for _, l := range rivalLoads() {
		p := panel{title: l.title}
		for _, row := range rows {
			b := bar{name: row.name, rival: row.setup.peer == "ceph", text: "not measured"}
			if gain, valid := r.timesOneRank(l, row.setup, settledRate); valid {
				b.value = gain
				b.text = number(gain, 2) + " times"
			}
			p.bars = append(p.bars, b)
		}
		panels = append(panels, p)
	}
	return draw("Four slowed ranks against one, with the balancer or with ideal pins",
		"Each file system is compared with itself. Each load has its own scale.", panels)
}
