package scale

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit"
)

const jobRacks = 10

// A job is a cluster with a standby, and racks of nodes.
type job struct {
	site
	point        string // the operator's mount
	ranks, nodes int
	racks        []rack
	lost         int // nodes that have lost power
	costs        []jobCost
}

// A jobCost is what an event has cost all ranks together.
type jobCost struct {
	event                      string
	cpu, work, journal, memory float64 // seconds, units, MiB and MiB
}

func (j *job) begin(step string) {
	for _, r := range j.racks {
		_, err := fmt.Fprintln(r.steps, step)
		must(j.t, err)
	}
}

func (j *job) await() {
	for _, r := range j.racks {
		if _, err := r.answers.ReadString('\n'); err != nil {
			j.t.Fatalf("a rack has failed: %v", err)
		}
	}
}

// all takes all nodes through one step after the other.
func (j *job) all(steps ...string) {
	for _, step := range steps {
		j.begin(step)
		j.await()
	}
}

// holders waits until all ranks are active, and returns their daemons.
func (j *job) holders() (daemons []harness.Proc) {
	testkit.Await(j.t, "active ranks", func() error {
		var status struct {
			Ranks []struct{ Name, State string }
		}
		text, err := j.cluster.Run("status", "--json")
		if err := errors.Join(err, json.Unmarshal([]byte(text), &status)); err != nil {
			return err
		}
		daemons = nil
		for _, rank := range status.Ranks {
			if rank.State == "active" && slices.ContainsFunc(j.daemons, func(p harness.Proc) bool { return p.Name == rank.Name }) {
				daemons = append(daemons, j.cluster.Proc(rank.Name))
			}
		}
		if len(daemons) != j.ranks {
			return fmt.Errorf("the ranks are %v", status.Ranks)
		}
		return nil
	})
	return daemons
}

// totals returns what the daemons have used so far, and the sessions that they have evicted.
func (j *job) totals() (total jobCost, evicted float64) {
	for _, p := range j.daemons {
		resident, err := residentBytes(p.PID)
		must(j.t, err)
		total.memory += float64(resident) / (1 << 20)
		total.cpu += (j.cpuTime(p.PID) - j.scrapeCPU[p.PID]).Seconds()
	}
	if all := j.scrape(); all["mds_step_work_total"] != nil { // a standby has no such metrics
		total.work, total.journal = all.sum("mds_step_work_total"), all.sum("mds_journal_bytes_total")/(1<<20)
		evicted = all.sum("mds_evictions_total")
	}
	return total, evicted
}

// measure prints what an event costs.
func (j *job) measure(event string, happen func()) {
	before, _ := j.totals()
	began := time.Now()
	happen()
	took := time.Since(began)
	after, evicted := j.totals()
	c := jobCost{event, after.cpu - before.cpu, after.work - before.work, after.journal - before.journal, after.memory}
	fmt.Printf("%d ranks %6d sessions  %-24s %6.1f s %7.2f s of CPU %10.0f work %8.2f MiB of journal %5.0f MiB of memory\n",
		j.ranks, j.nodes, event, took.Seconds(), c.cpu, c.work, c.journal, c.memory)
	j.costs = append(j.costs, c)
	if int(evicted) > j.lost*j.ranks {
		j.t.Fatalf("%s: %.0f sessions are evicted, and %d nodes were lost", event, evicted, j.lost)
	}
}

func (j *job) setxattr(path, name string, value int) {
	must(j.t, unix.Setxattr(j.point+path, name, []byte(strconv.Itoa(value)), 0))
}

// startJob prepares a cluster and its racks. It returns the standby too.
func startJob(t *testing.T, ranks, nodes int) (*job, harness.Proc) {
	c := harness.Up(t, harness.Limit(time.Hour), harness.Args("--osds", "1", "--osd-size", "16GiB",
		"--ranks", strconv.Itoa(ranks), "--standbys", "1", "--mds-balance=false"))
	j := &job{site: site{t: t, cluster: c, scrapeCPU: map[int]time.Duration{}}, point: c.Mount(), ranks: ranks, nodes: nodes}
	for i, dir := range []string{softwareDir, outputDir, checkpointDir} {
		must(t, os.Mkdir(j.point+dir, 0o755))
		j.setxattr(dir, "ceph.dir.pin", (i+1)%ranks)
	}
	for i := range softwareFiles {
		must(t, os.WriteFile(j.point+softwareFile(i), []byte("code"), 0o644))
	}
	must(t, errors.Join(os.Mkdir(j.point+limitedDir, 0o755), create(j.point+lockFile)))
	j.setxattr(limitedDir, "ceph.quota.max_files", nodes)
	for i := range jobRacks {
		first := i * nodes / jobRacks
		j.racks = append(j.racks, startRack(t, c, first, (i+1)*nodes/jobRacks-first))
	}
	servers := slices.DeleteFunc(c.Procs(), func(p harness.Proc) bool { return p.Role != "mds" })
	j.daemons = servers
	j.daemons = j.holders()
	standby := slices.IndexFunc(servers, func(p harness.Proc) bool { return !slices.Contains(j.daemons, p) })
	return j, servers[standby]
}

// failOver kills the holder of the last rank, which has the checkpoints.
func (j *job) failOver(standby harness.Proc) {
	dying := j.daemons[j.ranks-1]
	j.daemons[j.ranks-1] = standby
	j.measure("fail over", func() {
		j.cluster.Kill(dying.Name)
		j.holders()
	})
}

// loseRack silences a rack whose nodes write the checkpoint. The others then ask for its size.
func (j *job) loseRack() {
	j.all("open", "write")
	j.measure("lose a rack", func() {
		must(j.t, j.racks[0].process.Signal(syscall.SIGSTOP))
		j.racks, j.lost = j.racks[1:], j.nodes/jobRacks
		j.all("close", "size")
	})
}

// queueForLock holds a lock until all nodes wait for it.
func (j *job) queueForLock() {
	f, err := os.Open(j.point + lockFile)
	must(j.t, err)
	must(j.t, unix.Flock(int(f.Fd()), unix.LOCK_EX))
	j.begin("lock")
	testkit.Await(j.t, "a queue of all nodes", func() error {
		if waiting := int(j.scrape().sum("mds_requests_waiting")); waiting < j.nodes-j.lost {
			return fmt.Errorf("%d requests wait", waiting)
		}
		return nil
	})
	must(j.t, f.Close())
	j.await()
}

func runJob(t *testing.T, ranks, nodes int) []jobCost {
	j, standby := startJob(t, ranks, nodes)
	j.measure("mount", func() { j.all("connect") })
	j.measure("read one tree", func() { j.all("read") })
	j.measure("create in one directory", func() { j.all("create") })
	j.measure("write one file", func() { j.all("open", "write", "close") })
	j.measure("take a snapshot", func() { must(t, os.Mkdir(j.point+"/.snap/job", 0o755)) })
	j.measure("meet a quota", func() { j.all("exceed") })
	j.failOver(standby)
	if ranks > 1 {
		j.measure("move the directory", func() {
			j.setxattr(outputDir, "ceph.dir.pin", 0)
			j.all("stat")
		})
	}
	j.loseRack()
	j.measure("end", func() { j.all("end") })
	j.all("connect-locker")
	j.measure("queue for one lock", j.queueForLock)
	j.all("end-locker")
	return j.costs
}

// judgeJob fails if a cost grows over one and a half times as fast as the nodes. Costs below a
// floor are mostly noise and periodic work.
func judgeJob(t *testing.T, small, large []jobCost, growth float64) {
	for i, l := range large {
		check := func(unit string, small, large, floor float64) {
			if large > 1.5*growth*max(small, floor) {
				t.Errorf("%s: %.0f times the nodes cost %.2f %s in place of %.2f", l.event, growth, large, unit, small)
			}
		}
		check("s of CPU", small[i].cpu, l.cpu, 0.1)
		check("units of work", small[i].work, l.work, 10_000)
		check("MiB of journal", small[i].journal, l.journal, 0.05)
		check("MiB of memory", small[i].memory, l.memory, 0)
	}
}

// numbers reads a list of positive numbers from the environment.
func numbers(t *testing.T, name, otherwise string) (list []int) {
	for text := range strings.SplitSeq(cmp.Or(os.Getenv(name), otherwise), ",") {
		n, err := strconv.Atoi(text)
		if err != nil || n < 1 {
			t.Fatalf("%s has %q: want positive numbers", name, text)
		}
		list = append(list, n)
	}
	return list
}

// sessions takes sites of several sizes through the life of a job, and compares each size with the
// size before.
func sessions(t *testing.T) {
	for _, ranks := range numbers(t, "RANKS", "1,4") {
		var previous []jobCost
		var previousNodes int
		for _, nodes := range numbers(t, "SESSIONS", "200,2000,10000") {
			t.Run(fmt.Sprintf("%d-ranks-%d", ranks, nodes), func(t *testing.T) {
				costs := runJob(t, ranks, nodes)
				if previous != nil {
					judgeJob(t, previous, costs, float64(nodes)/float64(previousNodes))
				}
				previous, previousNodes = costs, nodes
			})
		}
	}
}
