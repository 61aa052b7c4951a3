package faults

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/integration/harness"
)

// cycle is one fault and its repair.
type cycle struct {
	*checkers
	rng *rand.Rand
}

// A fault returns its victim and its repair, which is nil if a supervisor does that.
type fault struct {
	name   string
	inject func(cycle) (victim string, repair func())
}

var faults = []fault{
	{"kill-mds", func(c cycle) (string, func()) { return c.kill(c.holder().host, mdsProcess) }},
	{"kill-osd", func(c cycle) (string, func()) { return c.kill(c.server().host, osdProcess) }},
	{"kill-monitor", func(c cycle) (string, func()) { return c.kill(c.leader().host, monProcess) }},
	{"kill-mount", func(c cycle) (string, func()) { return c.kill(c.client().host, mountProcess) }},
	{"stop-server", func(c cycle) (string, func()) {
		s, sig := c.server(), pick(c, syscall.SIGTERM, syscall.SIGKILL)
		s.stop(sig)
		return fmt.Sprintf("%s, %v", s.Name, sig), s.start
	}},
	{"pause-daemon", func(c cycle) (string, func()) {
		s, process := c.server(), pick(c, monProcess, osdProcess, mdsProcess)
		return process + "on " + s.Name, s.pause(process)
	}},
	{"pause-server", func(c cycle) (string, func()) {
		s := c.server()
		return s.Name, s.pause(anyProcess)
	}},
	{"partition", func(c cycle) (string, func()) {
		s := c.server()
		if other := c.other(s); c.rng.IntN(2) == 0 {
			c.cluster.lan.Partition(harness.Path{From: s.Node, To: other.Node}, harness.Path{From: other.Node, To: s.Node})
			return s.Name + " from " + other.Name, c.cluster.lan.Heal
		}
		return s.Name, c.cluster.isolate(s.host)
	}},
	{"one-way", func(c cycle) (string, func()) {
		s := c.server()
		p := pick(c, harness.Path{From: s.Node}, harness.Path{To: s.Node}, harness.Path{From: s.Node, To: c.other(s).Node})
		c.cluster.lan.Partition(p)
		return nameOf(p.From) + " to " + nameOf(p.To), c.cluster.lan.Heal
	}},
	{"cut-client", func(c cycle) (string, func()) {
		cl := c.client()
		if c.rng.IntN(3) == 0 {
			return cl.Name + ", paused", cl.pause(mountProcess)
		}
		return cl.Name, c.cluster.isolate(cl.host)
	}},
	{"full-disk", func(c cycle) (string, func()) {
		c.allow(func(_ *client, err error) bool { return errors.Is(err, syscall.ENOSPC) })
		s := c.server()
		return s.Name, s.disk.fill()
	}},
	{"power-loss", func(c cycle) (string, func()) {
		s := c.server()
		return s.Name, c.powerOff(s)
	}},
	{"blackout", func(c cycle) (string, func()) { return "all servers", c.powerOff(c.cluster.servers...) }},
}

func pick[T any](c cycle, among ...T) T { return among[c.rng.IntN(len(among))] }

func nameOf(h *harness.Node) string {
	if h == nil {
		return "all"
	}
	return h.Name
}

func (c cycle) server() *server { return pick(c, c.cluster.servers...) }

func (c cycle) other(s *server) *server {
	return pick(c, slices.DeleteFunc(slices.Clone(c.cluster.servers), func(o *server) bool { return o == s })...)
}

func (c cycle) leader() *server {
	s, _ := c.cluster.roles()
	return s
}

func (c cycle) holder() *server {
	_, s := c.cluster.roles()
	return s
}

// client picks a victim. Its applications may see errors, and no others.
func (c cycle) client() *client {
	victim := pick(c, c.cluster.clients...)
	c.allow(func(on *client, _ error) bool { return on == victim })
	return victim
}

func (c cycle) allow(excuse func(*client, error) bool) { c.locked(func() { c.excuse = excuse }) }

func (cycle) kill(h host, process string) (string, func()) {
	h.signal(process, syscall.SIGKILL)
	return h.Name, nil
}

// powerOff isolates the servers first, so that their peers see silence and no reset.
func (c cycle) powerOff(servers ...*server) (powerOn func()) {
	var paths []harness.Path
	for _, s := range servers {
		paths = append(paths, harness.Isolation(s.Node)...)
	}
	c.cluster.lan.Partition(paths...)
	for _, s := range servers {
		s.signal(anyProcess, syscall.SIGKILL)
	}
	for _, s := range servers {
		s.awaitEnd(anyProcess)
		s.disk.losePower()
		s.Must("ss --kill --tcp --all >/dev/null") // a reboot forgets the sockets too
	}
	return func() {
		c.cluster.lan.Heal()
		for _, s := range servers {
			s.start()
		}
	}
}

// duration is mostly short, often longer than the daemons' leases, and now and then longer than
// revoke_deadline.
func (c cycle) duration(long bool) time.Duration {
	from, spread := 200*time.Millisecond, 1500*time.Millisecond
	switch n := c.rng.IntN(16); {
	case n == 0 && long:
		from = 11 * time.Second
	case n < 7:
		from = 3500 * time.Millisecond
	}
	return from + time.Duration(c.rng.Int64N(int64(spread)))
}

func (c cycle) run(n int, f fault, long bool) {
	began := time.Now()
	victim, repair := f.inject(c)
	lasts := c.duration(long)
	if repair == nil {
		lasts = 0
	}
	c.t.Logf("%s cycle %d: %s (%s) for %.1f s", began.Format("15:04:05.000"), n, f.name, victim, lasts.Seconds())
	if time.Sleep(lasts); repair != nil {
		repair()
	}
	c.awaitProgress()
	// The next fault usually meets a cluster that is still recovering.
	if c.rng.IntN(8) == 0 || f.name == "full-disk" {
		c.cluster.awaitHealthy()
	}
	c.awaitProgress()
	c.allow(nil)
	c.checkHistories()
}

// TestFaults injects each kind of fault in turn, in an order and with victims that the seed decides.
func TestFaults(t *testing.T) {
	onRequest(t, "faults")
	only, err := regexp.Compile(os.Getenv("FAULTS"))
	must(t, err)
	kinds := slices.DeleteFunc(slices.Clone(faults), func(f fault) bool { return !only.MatchString(f.name) })
	if len(kinds) == 0 {
		t.Fatalf("FAULTS=%q matches no fault", only)
	}
	t.Run("why", func(t *testing.T) {
		t.Parallel()
		checkWhy(t, uint64(number(t, "SEED", int(time.Now().Unix()))), kinds)
	})
	t.Run("snapshots", func(t *testing.T) {
		t.Parallel()
		checkSnapshotRules(t)
	})
	first, cycles := number(t, "SEED", int(time.Now().Unix())), number(t, "CYCLES", len(kinds))
	jobs := min(number(t, "JOBS", 1), cycles)
	for job := range jobs {
		seed, cycles := first+job, (cycles+job)/jobs
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			t.Parallel()
			t.Logf("to repeat: make faults SEED=%d CYCLES=%d FAULTS='%s'", seed, cycles, only)
			runCycles(t, uint64(seed), cycles, slices.Clone(kinds), false)
		})
	}
	// It runs before the others. Its data pool encodes whatever rests.
	t.Run("coded", func(t *testing.T) {
		coded := number(t, "CODED_CYCLES", 3)
		t.Logf("to repeat: make faults SEED=%d CODED_CYCLES=%d FAULTS='%s'", first, coded, only)
		runCycles(t, uint64(first), coded, slices.Clone(kinds), true)
	})
}

func runCycles(t *testing.T, seed uint64, cycles int, kinds []fault, coded bool) {
	cl := newCluster(t, options{disks: true, mount: "-o restart", ranks: 1 + int(seed%2), limit: time.Duration(5+cycles) * time.Minute})
	if coded {
		cl.admin.Must("capstan config set ec_after 1ms && capstan pool set data ec 2+1")
		defer func() { t.Log(cl.admin.Must("capstan df")) }()
	}
	c := cycle{startCheckers(cl, seed), rand.New(rand.NewPCG(seed, 0))}
	for n := range cycles {
		if n%len(kinds) == 0 {
			c.rng.Shuffle(len(kinds), func(i, j int) { kinds[i], kinds[j] = kinds[j], kinds[i] })
		}
		c.run(n+1, kinds[n%len(kinds)], n >= len(kinds))
	}
	c.finish()
}
