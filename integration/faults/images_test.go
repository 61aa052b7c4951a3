package faults

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/integration/internal/site"
	"github.com/capstan-fs/capstan/internal/app/cluster/health"
	"github.com/capstan-fs/capstan/internal/testkit"
	"github.com/capstan-fs/capstan/internal/testkit/seeds"
)

// comeback is one way in which a server returns.
type comeback struct {
	server int  // from 1
	stage  int  // how many servers there were when its image was taken; 0: it has its own disks
	late   bool // all lose power, and the others boot long after it
}

func (b comeback) String() string {
	name := fmt.Sprint("return-node", b.server)
	if b.stage > 0 {
		name += fmt.Sprint("-image", b.stage)
	}
	if b.late {
		name += "-others-late"
	}
	return name
}

// chosenComebacks lists those that FAULTS matches.
func chosenComebacks(t *testing.T) (all []comeback) {
	only, err := regexp.Compile(os.Getenv("FAULTS"))
	must(t, err)
	for server := 1; server <= 3; server++ {
		for stage := server; stage <= 3; stage++ {
			all = append(all, comeback{server, stage, false}, comeback{server, stage, true})
		}
		all = append(all, comeback{server: server, late: true})
	}
	return slices.DeleteFunc(all, func(b comeback) bool { return !only.MatchString(b.String()) })
}

// returns is a cluster whose client keeps what it has written in the local directory "want".
type returns struct {
	*site.Cluster
	t      *testing.T
	rng    *rand.Rand
	client *site.Client
	pool   site.Pool
	rounds int
}

// TestReturns brings back each server from an image of each stage of the cluster's growth.
func TestReturns(t *testing.T) {
	onRequest(t, "faults")
	pools := site.NamedPools(t)
	if pools == nil {
		pools = []site.Pool{site.Replicas}
	}
	for _, pool := range pools {
		t.Run("returns-"+pool.Name, func(t *testing.T) { runReturns(t, pool) })
	}
}

func runReturns(t *testing.T, pool site.Pool) {
	comebacks, seed := chosenComebacks(t), seeds.First(t)
	if len(comebacks) == 0 {
		t.Skip("FAULTS matches nothing here")
	}
	if pool.OtherClass || pool.ShardOSDs() > 1 {
		t.Skip("each server has one OSD")
	}
	t.Logf("to repeat: make faults RUN=returns POOL=%v SEED=%d FAULTS='%s'", pool, seed, os.Getenv("FAULTS"))
	limit := time.Duration(10+3*len(comebacks)) * time.Minute
	c := &returns{t: t, rng: rand.New(rand.NewPCG(seed, 0)), pool: pool}
	c.Cluster = site.New(t, site.Options{OSDSize: "128MiB", Limit: limit, Grown: (*site.Cluster).TakeImages})
	defer c.ExplainFailure()
	c.UsePool(pool)
	c.client = c.AddClient("capstan", "")
	c.rng.Shuffle(len(comebacks), func(i, j int) { comebacks[i], comebacks[j] = comebacks[j], comebacks[i] })
	for _, b := range comebacks {
		c.try(b)
	}
	c.client.Unmount()
	c.Admin.Must("capstan fsck")
}

// write overwrites some files and adds others, and leaves the client without a mount.
func (c *returns) write() {
	c.rounds++
	c.client.Must(fmt.Sprintf(`mkdir -p want/round%d && cd want && for n in 1 2 3 4 5 6 7 8; do
		head -c 128K /dev/urandom | od -x >large$n && head -c 8K /dev/urandom >round%[1]d/small$n; done &&
		cp -r large* round%[1]d ../mnt && cd ../mnt && sync large* round%[1]d/* round%[1]d .`, c.rounds))
	c.client.Unmount()
	if c.pool.HasShards() {
		c.AwaitEncoded(8)
	}
}

func (c *returns) try(b comeback) {
	c.write()
	c.t.Logf("%s round %d: %v", time.Now().Format(time.TimeOnly), c.rounds, b)
	first := c.Servers[b.server-1]
	var others []*site.Server
	if b.late {
		others = slices.DeleteFunc(slices.Clone(c.Servers), func(s *site.Server) bool { return s == first })
	}
	for _, s := range append(others, first) {
		s.Stop(syscall.SIGKILL)
	}
	if b.stage > 0 {
		first.PutBack(b.stage)
	}
	first.Start()
	c.rng.Shuffle(len(others), func(i, j int) { others[i], others[j] = others[j], others[i] })
	for _, s := range others {
		// The delays lie on either side of the patience of a first election.
		c.watchFor(time.Duration(2+c.rng.IntN(12)) * time.Second)
		s.Start()
	}
	testkit.Await(c.t, "three monitors in one quorum", func() bool {
		mons := c.monitors()
		return len(mons) == 3 && !slices.ContainsFunc(mons, func(m health.MonStatus) bool { return m.State == health.MonSilent || m.State == health.MonAlone })
	})
	c.FollowAdvice()
	c.AwaitHealthy()
	c.client.Mount()
	c.client.Must("diff -r want mnt")
	c.Admin.Must("capstan pg deep-scrub all")
}

func (c *returns) watchFor(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(time.Second) {
		c.monitors()
	}
}

// monitors fails the test if a host that has seen the whole cluster is served by a smaller one.
func (c *returns) monitors() []health.MonStatus {
	out, _ := c.client.Run("timeout 4 capstan status --json 2>status.log") // it fails without a quorum
	var s health.Status
	if json.Unmarshal([]byte(out), &s) != nil {
		return nil
	}
	if len(s.Mons) > 0 && len(s.Mons) < 3 {
		c.t.Fatalf("%s is served by a second cluster, with the monitors %+v", c.client.Name, s.Mons)
	}
	return s.Mons
}
