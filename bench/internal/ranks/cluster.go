package ranks

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/capstan-fs/capstan/bench/internal/rig"
)

const (
	// rest lets the balancer forget the preparation and the previous load.
	rest = 5 * time.Second
	// warmUp takes the place of -settle where nothing has to move.
	warmUp = 2 * time.Second
)

type cluster struct {
	config
	setup
	peer   rig.Peer
	brakes []brake
	// idleCPU is the part of a core that the ranks take without requests. Under the cap that would
	// count thirty times as much as in real use.
	idleCPU float64
}

func mountName(client int) string { return fmt.Sprint("mnt-", client) }

func startCluster(c config, p rig.Peer, s setup) *cluster {
	rig.Must(os.Setenv("RANKS", strconv.Itoa(s.Ranks)))
	p.Up()
	cl := &cluster{config: c, setup: s, peer: p}
	for _, pid := range rig.List(rig.Run(p.Script, "ranks", p.Dir)) {
		cl.brakes = append(cl.brakes, newBrake(pid, c.percent))
	}
	var names []string
	for client := range c.clients {
		names = append(names, mountName(client))
	}
	cl.remount(names...)
	before := cl.sample(&progress{})
	time.Sleep(warmUp)
	after := cl.sample(&progress{})
	cl.idleCPU = (after.cpu - before.cpu).Seconds() / after.at.Sub(before.at).Seconds()
	return cl
}

func (c *cluster) remount(names ...string) {
	rig.Run("env", "MOUNTS="+strings.Join(names, " "), c.peer.Script, "remount", c.peer.Dir)
}

func (c *cluster) brake(on bool) {
	for _, b := range c.brakes {
		b.set(on)
	}
}

type sample struct {
	at  time.Time
	ops int64
	cpu time.Duration
}

func (s sample) rateSince(before sample) float64 {
	return float64(s.ops-before.ops) / s.at.Sub(before.at).Seconds()
}

// progress is what the workers of a run share.
type progress struct {
	began time.Time
	ops   atomic.Int64
	over  atomic.Bool
}

func (c *cluster) sample(p *progress) sample {
	s := sample{at: time.Now(), ops: p.ops.Load()}
	for _, b := range c.brakes {
		s.cpu += b.cpu()
	}
	return s
}

func (c *cluster) run(l load) Result {
	top := filepath.Join(l.parent, l.name)
	l.prepare(builder{c, filepath.Join(c.peer.Dir, "mnt-a", top)})
	c.remount("mnt-a") // which returns its caps
	settle := warmUp
	if c.balanced() || l.changing {
		time.Sleep(rest) // with one rank too, or its timed flushes would fall into another part of the run
		settle = c.settle
	}

	c.brake(true)
	p := &progress{began: time.Now()}
	samples := []sample{c.sample(p)}
	var workers sync.WaitGroup
	for id := range c.clients {
		w := &worker{cluster: c, progress: p, id: id, top: filepath.Join(c.peer.Dir, mountName(id), top)}
		workers.Go(func() {
			for ; !p.over.Load(); w.turn++ {
				l.work(w)
			}
		})
	}
	fmt.Fprintf(os.Stderr, "%s %+v, second by second:", l.name, c.setup)
	settled := 0
	for elapsed := time.Second; elapsed <= settle+max(c.span, time.Second); elapsed += time.Second {
		time.Sleep(time.Until(p.began.Add(elapsed)))
		if elapsed <= settle {
			settled = len(samples)
		}
		next := c.sample(p)
		fmt.Fprintf(os.Stderr, " %.0f", next.rateSince(samples[len(samples)-1]))
		samples = append(samples, next)
	}
	fmt.Fprintln(os.Stderr)
	p.over.Store(true)
	c.brake(false)
	workers.Wait()

	first, last := samples[0], samples[len(samples)-1]
	cpu := (last.cpu - first.cpu).Seconds() - c.idleCPU*last.at.Sub(first.at).Seconds()
	return Result{Rate: last.rateSince(samples[settled]), WholeRate: last.rateSince(first),
		CPUMicros: 1e6 * cpu / float64(max(last.ops, 1))}
}
