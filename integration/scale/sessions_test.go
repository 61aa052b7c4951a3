package scale

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/capstan-fs/capstan/capstanfs"
	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit"
)

const (
	// rackVariable makes the test binary a rack of nodes. It holds the number of the first, and their count.
	rackVariable = "CAPSTAN_SCALE_RACK"
	rackNodes    = 1000
)

// A node is one session of the Go library.
type node struct {
	number     int
	fs         *capstanfs.FS
	checkpoint *capstanfs.File
}

// nodeSteps are what all nodes do at once. The row names them on a rack's standard input.
var nodeSteps = map[string]func(*node) error{
	"read": func(n *node) error {
		_, err := n.fs.ReadFile("/job/input")
		return err
	},
	"create": func(n *node) error { return n.fs.WriteFile(fmt.Sprint("/job/out", n.number), nil, 0o644) },
	"open": func(n *node) (err error) {
		n.checkpoint, err = n.fs.OpenFile("/checkpoint", os.O_CREATE|os.O_WRONLY, 0o644)
		return err
	},
	"write": func(n *node) error {
		_, err := n.checkpoint.WriteAt(make([]byte, 16<<10), int64(n.number)<<22)
		return err
	},
	"close": func(n *node) error { return errors.Join(n.checkpoint.Sync(), n.checkpoint.Close()) },
	"end":   func(n *node) error { return n.fs.Close(context.Background()) },
}

// runRack connects its nodes, and then follows its input. It prints a line after each step.
func runRack(which string) error {
	var first, count int
	if _, err := fmt.Sscan(which, &first, &count); err != nil {
		return fmt.Errorf("%s: %w", rackVariable, err)
	}
	nodes := make([]*node, count)
	for i := range nodes {
		fs, err := capstanfs.Connect(context.Background(), capstanfs.Options{})
		if err != nil {
			return fmt.Errorf("connect node %d: %w", first+i, err)
		}
		nodes[i] = &node{number: first + i, fs: fs}
	}
	fmt.Println("connected")
	input := bufio.NewScanner(os.Stdin)
	for input.Scan() {
		var group errgroup.Group
		for _, n := range nodes {
			group.Go(func() error { return nodeSteps[input.Text()](n) })
		}
		if err := group.Wait(); err != nil {
			return fmt.Errorf("%s: %w", input.Text(), err)
		}
		fmt.Println("done")
	}
	return input.Err()
}

// A rack is a process that runs runRack.
type rack struct {
	steps   io.Writer
	answers *bufio.Reader
}

func startRack(t *testing.T, c *harness.Cluster, first, count int) rack {
	self, err := os.Executable()
	must(t, err)
	cmd := exec.CommandContext(t.Context(), self)
	cmd.Env = append(os.Environ(), "CAPSTAN_CONF="+c.Conf(), fmt.Sprintf("%s=%d %d", rackVariable, first, count))
	cmd.Stderr = os.Stderr
	steps, err := cmd.StdinPipe()
	must(t, err)
	answers, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	t.Cleanup(func() { t.Logf("the rack of node %d has ended: %v", first, cmd.Wait()) })
	r := rack{steps, bufio.NewReader(answers)}
	r.await(t)
	return r
}

func (r rack) await(t *testing.T) {
	if _, err := r.answers.ReadString('\n'); err != nil {
		t.Fatalf("a rack has failed: %v", err)
	}
}

// A job is a cluster with a standby, and racks of nodes.
type job struct {
	site
	racks []rack
	nodes int
	costs []jobCost
}

// A jobCost is what an event has cost the rank.
type jobCost struct {
	event string
	work  float64
}

func (j *job) all(steps ...string) {
	for _, step := range steps {
		for _, r := range j.racks {
			_, err := fmt.Fprintln(r.steps, step)
			must(j.t, err)
		}
		for _, r := range j.racks {
			r.await(j.t)
		}
	}
}

// active returns the daemon that holds the rank, once that is active.
func (j *job) active(but string) (holder harness.Proc) {
	testkit.Await(j.t, "an active rank", func() error {
		var status struct {
			Ranks []struct{ Name, State string }
		}
		text, err := j.cluster.Run("status", "--json")
		if err := errors.Join(err, json.Unmarshal([]byte(text), &status)); err != nil {
			return err
		}
		if len(status.Ranks) != 1 || status.Ranks[0].State != "active" || status.Ranks[0].Name == but {
			return fmt.Errorf("the ranks are %v", status.Ranks)
		}
		holder = j.cluster.Proc(status.Ranks[0].Name)
		return nil
	})
	return holder
}

// measure prints what an event costs the daemon that holds the rank afterwards.
func (j *job) measure(event string, mds harness.Proc, happen func()) {
	j.daemons = []harness.Proc{mds}
	before, cpuBefore := j.scrape(), j.cpuTime(mds.PID)
	happen()
	cpu, after := j.cpuTime(mds.PID)-cpuBefore, j.scrape()
	grown := func(name string) float64 {
		if before[name] == nil { // a standby has no such metric
			return after.sum(name)
		}
		return after.sum(name) - before.sum(name)
	}
	work := grown("mds_step_work_total")
	fmt.Printf("%6d sessions  %-24s %7.2f s of CPU  %10.0f work  %9.1f MiB of journal\n",
		j.nodes, event, cpu.Seconds(), work, grown("mds_journal_bytes_total")/(1<<20))
	j.costs = append(j.costs, jobCost{event, work})
	if evicted := after.sum("mds_evictions_total"); evicted > 0 {
		j.t.Errorf("%s: %.0f of %d sessions are evicted", event, evicted, j.nodes)
	}
}

func runJob(t *testing.T, nodes int) []jobCost {
	c := harness.Up(t, harness.Limit(time.Hour), harness.Args("--osds", "1", "--osd-size", "16GiB", "--ranks", "1", "--standbys", "1"))
	j := &job{site: site{t: t, cluster: c, scrapeCPU: map[int]time.Duration{}}, nodes: nodes}
	point := c.Mount()
	must(t, os.Mkdir(filepath.Join(point, "job"), 0o755))
	must(t, os.WriteFile(filepath.Join(point, "job", "input"), []byte("parameters"), 0o644))
	c.Unmount(point)

	holder := j.active("")
	heir := c.Proc(map[string]string{"mds.a": "mds.b", "mds.b": "mds.a"}[holder.Name])
	j.measure("connect", holder, func() {
		for first := 0; first < nodes; first += rackNodes {
			j.racks = append(j.racks, startRack(t, c, first, min(rackNodes, nodes-first)))
		}
	})
	j.measure("read one file", holder, func() { j.all("read") })
	j.measure("fail over", heir, func() {
		c.Kill(holder.Name)
		j.active(holder.Name)
	})
	j.measure("write one file", heir, func() { j.all("open", "write", "close") })
	j.measure("create in one directory", heir, func() { j.all("create") })
	j.measure("end", heir, func() { j.all("end") })
	return j.costs
}

// sessions takes sites of several sizes through the life of a job. Nobody may be evicted, and the rank's
// work for each session may double at most.
func sessions(t *testing.T) {
	var first []jobCost
	var firstNodes int
	for _, size := range strings.Split(cmp.Or(os.Getenv("SESSIONS"), "200,2000,10000"), ",") {
		nodes, err := strconv.Atoi(size)
		must(t, err)
		t.Run(size, func(t *testing.T) {
			costs := runJob(t, nodes)
			if first == nil {
				first, firstNodes = costs, nodes
			}
			const margin = 50 // renewals and ticks, which grow with the duration
			for i, c := range costs {
				if each, base := c.work/float64(nodes), first[i].work/float64(firstNodes); each > 2*base+margin {
					t.Errorf("%s: %.0f units of work for each session, and %.0f among %d", c.event, each, base, firstNodes)
				}
			}
		})
	}
}
