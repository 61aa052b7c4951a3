package faults

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/integration/internal/site"
	"github.com/capstan-fs/capstan/internal/app/cluster/health"
	"github.com/capstan-fs/capstan/internal/testkit"
	"github.com/capstan-fs/capstan/internal/testkit/seeds"
)

// The faults of TestDamage that are not in the tables of structures.
const (
	olderImage    = "older-image" // all disks of the server
	lateOSDs      = "late-osds"
	badDrain      = "bad-drain"
	fullMigration = "full-migration"
)

// TestDamage harms each stored structure of one server in each way, during a power cut of all. Unless
// $POOL names them, the kinds of pool with shards get only the faults that concern shards.
func TestDamage(t *testing.T) {
	onRequest(t, "fault-damage")
	only, err := regexp.Compile(os.Getenv("FAULTS"))
	must(t, err)
	pools := site.NamedPools(t)
	named := pools != nil
	if !named {
		pools = site.Pools
	}
	for _, pool := range pools {
		run := func(name string, test func(*testing.T)) {
			t.Run(name+"-"+pool.Name, func(t *testing.T) {
				t.Parallel()
				test(t)
			})
		}
		if named || pool == site.Replicas {
			run("plain", func(t *testing.T) { tryPowerCuts(t, pool, false, lanes(false), only) })
			run("encrypted", func(t *testing.T) { tryPowerCuts(t, pool, true, lanes(true), only) })
		} else {
			run("plain", func(t *testing.T) { tryPowerCuts(t, pool, false, shardLanes(), only) })
		}
		if only.MatchString(badDrain) {
			run("drain", func(t *testing.T) { tryBadDrain(t, pool) })
		}
		if only.MatchString(fullMigration) {
			run("migration", func(t *testing.T) { tryFullMigration(t, pool) })
		}
	}
}

func tryPowerCuts(t *testing.T, pool site.Pool, encrypted bool, lanes [][]trial, only *regexp.Regexp) {
	rounds := pack(lanes, only)
	if len(rounds) == 0 && !only.MatchString(olderImage) && !only.MatchString(lateOSDs) {
		t.Skip("FAULTS matches nothing here")
	}
	c := newCampaign(t, pool, site.Options{Disks: true, Weak: true, OSDDisks: 2, RawOSD: !encrypted, Encrypted: encrypted,
		OSDSize: "96MiB", Limit: time.Duration(len(rounds)) * time.Minute})
	defer c.ExplainFailure()
	for _, trials := range rounds {
		c.try(trials)
	}
	if only.MatchString(olderImage) {
		c.tryOlderImage()
	}
	if only.MatchString(lateOSDs) {
		c.tryLateOSDs()
	}
	c.Admin.Must("capstan fsck")
}

func osdOf(i int) func(*site.Server) site.OSD {
	return func(s *site.Server) site.OSD { return s.OSDs()[i] }
}

// shardLanes is the part of lanes that can cost shards without costing the whole store.
func shardLanes() [][]trial {
	structures := slices.DeleteFunc(slices.Clone(osdStructures), func(s structure) bool {
		return s.name != "bulk-data" && s.name != "database-page"
	})
	return [][]trial{trialsOf("directory", osdOf(0), structures), trialsOf("raw", osdOf(1), structures)}
}

// lanes lists trials that can share a power cut, one from each lane.
func lanes(encrypted bool) [][]trial {
	host := func(s *site.Server) site.OSD { return site.OSD{Dir: s.StateDir()} }
	mon := func(s *site.Server) site.OSD { return site.OSD{Dir: s.StateDir() + "/mon." + s.Name} }
	first, second, config := trialsOf("directory", osdOf(0), osdStructures), trialsOf("raw", osdOf(1), osdStructures), "capstan.conf"
	second = slices.DeleteFunc(second, func(x trial) bool { return x.file == dataFile && (x.harm == cut || x.harm == missing) })
	var all [][]trial
	if encrypted { // both OSDs are in directories, so they share the trials
		half := len(first) / 2
		first, second, config = first[:half], trialsOf("directory", osdOf(1), osdStructures)[half:], "private/capstan.conf"
		const keys = "sealed-keys.json"
		all = append(all, trialsOf("server", host, smallFile(keys)), trialsOf("monitor", mon, smallFile(keys)), trialsOf("directory", osdOf(0), smallFile(keys)))
	}
	// A refill gives a monitor the file member, and replaces the others of its store.
	monitor := slices.Concat(monitorStructures, smallFile("store/member"))
	return append(all, first, second, trialsOf("monitor", mon, monitor),
		trialsOf("monitor", mon, smallFile("store/keymap")), trialsOf("monitor", mon, smallFile("joined.json")),
		trialsOf("server", host, smallFile("server.json")), trialsOf("server", host, smallFile(config)),
		trialsOf("directory", osdOf(0), smallFile("store/store.json")), trialsOf("directory", osdOf(0), smallFile("capstan.meta")))
}

// pack makes rounds of the trials whose names match.
func pack(lanes [][]trial, only *regexp.Regexp) (rounds [][]trial) {
	for _, lane := range lanes {
		for i, x := range slices.DeleteFunc(lane, func(x trial) bool { return !only.MatchString(x.String()) }) {
			if i == len(rounds) {
				rounds = append(rounds, nil)
			}
			rounds[i] = append(rounds[i], x)
		}
	}
	return rounds
}

// campaign is one cluster, with a client that keeps what it has written in the local directory "want".
type campaign struct {
	*site.Cluster
	t      *testing.T
	pool   site.Pool
	rng    *rand.Rand
	client *site.Client
	rounds int
}

// newCampaign adds twenty minutes to the limit in the options.
func newCampaign(t *testing.T, pool site.Pool, o site.Options) *campaign {
	seed := seeds.First(t)
	t.Logf("to repeat: make fault-damage SEED=%d POOL='%s' RUN='%s$$' FAULTS='%s'", seed, os.Getenv("POOL"),
		regexp.QuoteMeta(filepath.Base(t.Name())), os.Getenv("FAULTS"))
	o.Limit += 20 * time.Minute
	cl := site.New(t, o)
	cl.UsePool(pool)
	return &campaign{Cluster: cl, t: t, pool: pool, rng: rand.New(rand.NewPCG(seed, 0)), client: cl.AddClient("capstan", "")}
}

// bulkFiles are large enough for shards.
const bulkFiles = 16

// writeBulk replaces those files, and waits until they are encoded. Half of their bytes are random, and the
// others compress. Every fourth is so large that it is encoded as it is written.
func (c *campaign) writeBulk() {
	const piece = 16 << 10
	must(c.t, os.MkdirAll(filepath.Join(c.client.Dir, "want"), 0o755))
	for n := range bulkFiles {
		data := make([]byte, 256<<10)
		if n%4 == 0 {
			data = make([]byte, 1<<20)
		}
		for i := range data {
			data[i] = 'a'
			if i/piece%2 == 0 {
				data[i] = byte(c.rng.Uint32())
			}
		}
		must(c.t, os.WriteFile(filepath.Join(c.client.Dir, "want", fmt.Sprint("bulk", n)), data, 0o644))
	}
	c.client.Must("cp want/bulk* mnt && sync mnt/bulk* mnt")
	if c.pool.HasShards() {
		time.Sleep(2 * time.Second) // until the reports include these writes
		c.AwaitEncoded(bulkFiles)
	}
}

// wantFiles compares all files. A read that waits for missing shards fails by the timeout.
func (c *campaign) wantFiles() { c.client.Must("timeout -s KILL 120 diff -r want mnt") }

// begin marks the disks of the next victim, and then writes. It overwrites some files and adds others.
func (c *campaign) begin() *round {
	c.rounds++
	r := &round{t: c.t, rng: c.rng, victim: c.Servers[1], marker: fmt.Sprintf("<round %d>", c.rounds)}
	for _, d := range r.victim.WeakDisks() {
		d.Mark(true)
	}
	files := map[string]int{}
	for n := range 12 {
		files[fmt.Sprint("large", n)] = 96 << 10
		files[fmt.Sprintf("round%d/small%d", c.rounds, n)] = 8 << 10
	}
	for name, size := range files {
		path := filepath.Join(c.client.Dir, "want", name)
		line := r.marker + name + "\n"
		must(c.t, os.MkdirAll(filepath.Dir(path), 0o755))
		must(c.t, os.WriteFile(path, []byte(strings.Repeat(line, size/len(line))), 0o644))
	}
	c.Admin.Must(fmt.Sprintf("capstan blocklist add client.1/%d", c.rounds)) // something for the monitors to forget
	c.client.Must(fmt.Sprintf("cd want && cp -r large* round%d ../mnt && cd ../mnt && sync large* round%[1]d/* round%[1]d .", c.rounds))
	c.writeBulk()
	c.client.Unmount()
	return r
}

// end reads all files before anybody has helped the cluster, and then heals it.
func (c *campaign) end(powerOn func()) []health.Warning {
	powerOn()
	c.client.Mount()
	c.wantFiles()
	return c.Heal()
}

func (c *campaign) injector() site.Injector { return site.Injector{Cluster: c.Cluster, Rand: c.rng} }

// try first stops the victim and syncs its disks, so that the structures stay where they are found.
func (c *campaign) try(trials []trial) {
	r := c.begin()
	for _, x := range trials {
		if x.harm == lostWrite || x.harm == older { // the database is written only by checkpoints
			path, _ := r.find(x)
			testkit.Await(c.t, "a write to "+path, func() bool { return len(r.victim.Locate(path).Written()) > 0 })
		}
	}
	r.victim.Pause(site.AnyProcess)
	var done, ofDisks []trial
	for _, x := range trials {
		if r.harmFile(x) {
			done = append(done, x)
		} else {
			ofDisks = append(ofDisks, x)
		}
	}
	r.victim.SyncDisks()
	powerOn := c.injector().PowerOffAndDamage(func() func() {
		var harms []func()
		for _, x := range ofDisks {
			if apply := r.harmDisk(x); apply != nil {
				harms = append(harms, apply)
				done = append(done, x)
			} else {
				c.t.Logf("%v: there is nothing to harm", x)
			}
		}
		return func() {
			for _, apply := range harms {
				apply()
			}
		}
	}, c.Servers...)
	c.t.Logf("%s round %d on %s: %v", time.Now().Format(time.TimeOnly), c.rounds, r.victim.Name, done)
	warnings := c.end(powerOn)
	for _, x := range done {
		if x.mustBeNamed() {
			c.wantNamed(warnings, x.String(), x.place(r.victim), x.named)
		}
	}
}

func (c *campaign) wantNamed(warnings []health.Warning, what string, place site.OSD, cause string) {
	names := func(w health.Warning) bool {
		disk := strings.Contains(w.What, place.Dir) || place.Device != "" && strings.Contains(w.What, place.Device)
		return disk && regexp.MustCompile(cause).MatchString(w.What)
	}
	if !slices.ContainsFunc(warnings, names) {
		c.t.Errorf("%s: health has not named %v with %q, but has said:\n%+v", what, place, cause, warnings)
	}
}
