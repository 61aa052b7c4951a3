package figures

import (
	"slices"

	"github.com/capstan-fs/capstan/bench/internal/fsbench"
	"github.com/capstan-fs/capstan/bench/internal/ranks"
)

// results is all that one run has measured. The pages and the chart are functions of it.
type results struct {
	Date      string
	Machine   machine
	Sizes     sizes
	Peers     []peerResults // ratios are those of the first
	Missing   []string      // titles of the peers that are not installed
	Pauses    map[string]pause
	Ranks     []ranks.Result
	Changes   string // the table of bench changes
	Migration string // that of bench migration
}

type machine struct {
	Processor string
	Cores     int
	Kernel    string
}

// sizes says how much a run does.
type sizes struct {
	Rounds       int // of the comparison
	Files        int // for each of two workers
	BigMiB       int
	LimitSeconds float64 // of a workload
	Trials       int     // of each fault

	SettleSeconds, SpanSeconds int // of bench ranks
}

type peerResults struct {
	Title     string
	Version   string
	Rival     bool // another file system, so ratios are taken against it
	Workloads map[string]fsbench.Summary
}

func (r results) capstan() peerResults { return r.Peers[0] }

func (r results) rivals() []peerResults {
	return slices.DeleteFunc(slices.Clone(r.Peers), func(p peerResults) bool { return !p.Rival })
}

// pause is the longest call of an application, over the trials of one fault.
type pause struct{ MedianSeconds, WorstSeconds float64 }

// workload is a row of fsbench.
type workload struct {
	name    string
	title   string
	unit    string // of its rate
	charted bool
	tail    bool // its p99 is published
}

var workloads = []workload{
	{name: "create-empty", title: "Create empty files", unit: "/s", charted: true, tail: true},
	{name: "stat-cold", title: "Stat files, cold", unit: "/s"},
	{name: "unlink", title: "Delete files", unit: "/s", tail: true},
	{name: "small-write", title: "Write 4 KiB files", unit: "/s", charted: true},
	{name: "small-read-cold", title: "Read 4 KiB files, cold", unit: "/s", charted: true},
	{name: "seq-write", title: "Write a large file", unit: " MB/s", charted: true, tail: true},
	{name: "seq-read-cold", title: "Read a large file, cold", unit: " MB/s", charted: true},
	{name: "fsync-append-4k", title: "Append 4 KiB and fsync", unit: "/s", charted: true, tail: true},
	{name: "shared-dir-create", title: "Two hosts create in one directory", unit: "/s", charted: true},
	{name: "create-visibility", title: "Create, then stat on another host", unit: "/s", charted: true},
	{name: "append-2", title: "Two hosts append to one file", unit: "/s"},
}

func workloadsWhere(keep func(workload) bool) []workload {
	return slices.DeleteFunc(slices.Clone(workloads), func(w workload) bool { return !keep(w) })
}

// fault is a row of make fault-times.
type fault struct{ id, title string }

// serverLoss is the fault that the README quotes.
const serverLoss = "2c"

var faults = []fault{
	{"4a", "An OSD is stopped and started again"},
	{"4b", "A server is stopped and started again"},
	{"1", "The active MDS crashes"},
	{"2a", "The active MDS falls silent"},
	{"2b", "An OSD falls silent"},
	{serverLoss, "The server with the active MDS falls silent"},
	{"3", "The server with the active MDS and the leading monitor falls silent"},
	{"5", "All daemons crash and restart"},
	{"6", "A mount crashes, and another client needs its files and locks"},
	{"7", "A client is cut off, and another client needs one of its files"},
	{"8", "A client's network returns after 10 to 20 s; time until that client continues"},
	{"9hung-disk", "An OSD's disk hangs"},
	{"9hung-state", "The disk with a server's monitor hangs"},
	{"9closed-ports", "A firewall closes a server's ports"},
	{"9cut-pair", "Two servers cannot reach each other"},
	{"9lossy-link", "A server's link loses 20 % of its packets"},
}
