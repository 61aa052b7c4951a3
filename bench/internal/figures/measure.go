package figures

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/bench/internal/fsbench"
	"github.com/capstan-fs/capstan/bench/internal/ranks"
	"github.com/capstan-fs/capstan/bench/internal/rig"
)

// peer is a name that bench compare knows.
type peer struct {
	name           string
	title          string
	versionCommand []string // nil for the working tree
}

func (p peer) isRival() bool { return p.versionCommand != nil }

var (
	capstan = peer{"capstan", "Capstan", nil}
	ceph    = peer{"ceph", "CephFS", []string{"ceph-mds", "--version"}}
	moosefs = peer{"moosefs", "MooseFS", []string{"mfsmaster", "-v"}}
	peers   = []peer{{"capstan-tls", "Capstan", nil}, {"capstan", "without TLS", nil}, moosefs, ceph}
)

// begin returns empty results, and those of the peers that can run here.
func begin(size sizes, wanted ...peer) (r results, installed []peer) {
	r = results{Date: time.Now().UTC().Format(time.DateOnly), Machine: thisMachine(), Sizes: size}
	for _, p := range wanted {
		if err := p.check(); err != nil {
			fmt.Fprintf(os.Stderr, "leaving out %s: %v\n", p.title, err)
			r.Missing = append(r.Missing, p.title)
			continue
		}
		installed = append(installed, p)
	}
	return r, installed
}

func measurePeers(size sizes, out string) results {
	r, installed := begin(size, peers...)
	r.Peers = compare(installed, size, out, onlyFlag(workloads))
	return r
}

func measurePauses(size sizes, _ string) results {
	r, _ := begin(size)
	r.Pauses = rig.Get(parsePauses(faultTimes(size.Trials)))
	return r
}

// rivalPatience is how many times as long the balancer of CephFS gets, since it looks only every 10 s.
const rivalPatience = 3

func measureRanks(size sizes, out string) results {
	r, installed := begin(size, capstan, ceph)
	steady := rig.Lineup{Out: out + "/steady"}
	r.runRanks(steady.Out, capstan, steadyLoads, "1,4pin,4,8pin,8", size.SettleSeconds)
	for _, p := range installed {
		r.Peers = append(r.Peers, p.describe(steady.File(0, ".bin")))
		if p.isRival() {
			r.runRanks(out+"/"+p.name, p, rivalLoads(), "1,4", rivalPatience*size.SettleSeconds)
		}
	}
	return r
}

func measureJobs(size sizes, out string) results {
	r, _ := begin(size, capstan)
	jobs := rig.Lineup{Out: out + "/short"}
	r.runRanks(jobs.Out, capstan, shortLoads, "1,4pin,4,8pin,8", size.SettleSeconds)
	r.Peers = append(r.Peers, capstan.describe(jobs.File(0, ".bin")))
	return r
}

func measureReads(size sizes, out string) results {
	r, _ := begin(size, capstan)
	r.runRanks(out+"/reads", capstan, readLoads, "1,4,8", size.SettleSeconds)
	return r
}

// measureUnspread runs a load on all three clusters at once. It looks for differences of a tenth, and the
// speed of a virtual machine changes by more than that within a minute.
func measureUnspread(size sizes, out string) results {
	r, _ := begin(size, capstan)
	rig.Must(os.MkdirAll(out, 0o755))
	built := peer{name: out + "/unspread.bin"}
	rig.Build(rig.Source(), "./cmd/capstan", built.name)
	for _, l := range slices.Repeat(unspreadLoads, size.Rounds) {
		var running []func()
		for _, setup := range []string{"8", "4", "1"} {
			running = append(running, r.startRanks(out+"/unspread-"+setup, built, []rankLoad{l}, setup, size.SettleSeconds))
		}
		for _, finish := range running {
			finish()
		}
	}
	r.Ranks = ranks.Medians(r.Ranks)
	for i := range r.Ranks {
		r.Ranks[i].Peer = capstan.name
	}
	return r
}

// runRanks adds the results of bench ranks.
func (r *results) runRanks(dir string, p peer, loads []rankLoad, setups string, settleSeconds int) {
	finish := r.startRanks(dir, p, loads, setups, settleSeconds)
	finish()
}

func (r *results) startRanks(dir string, p peer, loads []rankLoad, setups string, settleSeconds int) (finish func()) {
	var only []string
	for _, l := range loads {
		only = append(only, l.name)
	}
	cmd := rig.Command(rig.Self, "ranks", "-out", dir, "-peers", p.name, "-only", strings.Join(only, ","), "-runs", setups, "-rounds=1",
		fmt.Sprintf("-settle=%ds", settleSeconds), fmt.Sprintf("-span=%ds", r.Sizes.SpanSeconds),
		fmt.Sprint("-reuse=", p.isRival())) // its start takes a minute
	cmd.Stdout = os.Stdout
	wait := rig.Start(cmd)
	return func() {
		rig.Must(wait())
		var runs []ranks.Result
		rig.Must(json.Unmarshal([]byte(rig.Read(ranks.ResultsFile(dir))), &runs))
		r.Ranks = append(r.Ranks, runs...)
	}
}

// describe asks a rival for its version, or else the binary of the working tree.
func (p peer) describe(binary string) peerResults {
	command := p.versionCommand
	if !p.isRival() {
		command = []string{binary, "version"}
	}
	return peerResults{Title: p.title, Version: find(`(\d+\.\d+\.\d+)`, rig.Run(command...)), Rival: p.isRival()}
}

func (p peer) check() error {
	if !p.isRival() {
		return nil
	}
	script, _, _ := strings.Cut(p.name, "-")
	_, err := rig.Try(rig.Source()+"/bench/peers/"+script+".sh", "check")
	return err
}

func onlyFlag(chosen []workload) string {
	var names []string
	for _, w := range chosen {
		names = append(names, w.name)
	}
	return "-only=" + strings.Join(names, ",")
}

// compare runs bench compare as a child, because that command moves into a network namespace.
func compare(installed []peer, size sizes, out string, flags ...string) (all []peerResults) {
	lineup := rig.Lineup{Out: out}
	for _, p := range installed {
		lineup.Names = append(lineup.Names, p.name)
	}
	command := []string{rig.Self, "compare", "-out", out, "-peers", strings.Join(lineup.Names, " "),
		fmt.Sprint("-rounds=", size.Rounds), fmt.Sprint("-n=", size.Files), fmt.Sprint("-big=", size.BigMiB),
		fmt.Sprintf("-cap=%gs", size.LimitSeconds)}
	runAloud(append(command, flags...)...)
	for i, p := range installed {
		summaries := rig.Get(fsbench.Summarize(lineup.File(i, ".json")))
		for name, s := range summaries {
			if s.Fault != "" && !p.isRival() {
				rig.Failf("%s, %s: %s", p.title, name, s.Fault)
			}
		}
		result := p.describe(lineup.File(i, ".bin"))
		result.Workloads = summaries
		all = append(all, result)
	}
	return all
}

// faultClusters run at once. They mostly wait for timeouts.
const faultClusters = 3

func faultTimes(trials int) string {
	var ids []string
	for _, f := range faults {
		ids = append(ids, f.id)
	}
	return runAloud("make", "-C", rig.Source(), "fault-times", "ROWS="+strings.Join(ids, " "),
		fmt.Sprint("N=", trials), fmt.Sprint("JOBS=", faultClusters))
}

var pauseRow = regexp.MustCompile(`(?m)^\| ([\w-]+) \| [^|]+ \| ([\d.]+) s \| ([\d.]+) s \|`)

// parsePauses reads the table of make fault-times, which must have every published fault.
func parsePauses(output string) (map[string]pause, error) {
	pauses := map[string]pause{}
	for _, cells := range pauseRow.FindAllStringSubmatch(output, -1) {
		median, err := strconv.ParseFloat(cells[2], 64)
		if err != nil {
			return nil, fmt.Errorf("median of fault %s: %w", cells[1], err)
		}
		worst, err := strconv.ParseFloat(cells[3], 64)
		if err != nil {
			return nil, fmt.Errorf("worst pause of fault %s: %w", cells[1], err)
		}
		pauses[cells[1]] = pause{median, worst}
	}
	for _, f := range faults {
		if _, found := pauses[f.id]; !found {
			return nil, fmt.Errorf("make fault-times printed no pause for row %s", f.id)
		}
	}
	return pauses, nil
}

// runAloud shows a command's output while it runs, and also returns it.
func runAloud(args ...string) string {
	var output bytes.Buffer
	cmd := rig.Command(args...)
	cmd.Stdout = io.MultiWriter(&output, os.Stdout)
	wait := rig.Start(cmd)
	rig.Must(wait())
	return output.String()
}

func thisMachine() machine {
	return machine{
		Processor: find(`Model name: *(.+)`, rig.Run("env", "LC_ALL=C", "lscpu")),
		Cores:     runtime.NumCPU(),
		Kernel:    find(`^(\d+\.\d+)`, rig.Read("/proc/sys/kernel/osrelease")),
	}
}

// find returns the first group of the pattern's first match.
func find(pattern, text string) string {
	match := regexp.MustCompile(pattern).FindStringSubmatch(text)
	if match == nil {
		rig.Failf("nothing matches %s in %q", pattern, text)
	}
	return match[1]
}
