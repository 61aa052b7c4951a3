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

// TestDamage harms each stored structure of one server in each way, during a power cut of all.
func TestDamage(t *testing.T) {
	onRequest(t, "fault-damage")
	only, err := regexp.Compile(os.Getenv("FAULTS"))
	must(t, err)
	for name, encrypted := range map[string]bool{"plain": false, "encrypted": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			rounds := pack(lanes(encrypted), only)
			if len(rounds) == 0 && !only.MatchString(string(olderImage)) {
				t.Skip("FAULTS matches nothing here")
			}
			c := newCampaign(t, encrypted, len(rounds))
			defer c.ExplainFailure()
			for _, trials := range rounds {
				c.try(trials)
			}
			if only.MatchString(string(olderImage)) {
				c.tryOlderImage()
			}
			c.Admin.Must("capstan fsck")
		})
	}
}

// lanes lists trials that can share a power cut, one from each lane.
func lanes(encrypted bool) [][]trial {
	osd := func(i int) func(*site.Server) site.OSD { return func(s *site.Server) site.OSD { return s.OSDs()[i] } }
	host := func(s *site.Server) site.OSD { return site.OSD{Dir: s.StateDir()} }
	mon := func(s *site.Server) site.OSD { return site.OSD{Dir: s.StateDir() + "/mon." + s.Name} }
	first, second, config := trialsOf("directory", osd(0), osdStructures), trialsOf("raw", osd(1), osdStructures), "capstan.conf"
	second = slices.DeleteFunc(second, func(x trial) bool { return x.file == dataFile && (x.harm == cut || x.harm == missing) })
	var all [][]trial
	if encrypted { // both OSDs are in directories, so they share the trials
		half := len(first) / 2
		first, second, config = first[:half], trialsOf("directory", osd(1), osdStructures)[half:], "private/capstan.conf"
		const keys = "sealed-keys.json"
		all = append(all, trialsOf("server", host, smallFile(keys)), trialsOf("monitor", mon, smallFile(keys)), trialsOf("directory", osd(0), smallFile(keys)))
	}
	// A refill gives a monitor the file member, and replaces the others of its store.
	monitor := slices.Concat(monitorStructures, smallFile("store/member"))
	return append(all, first, second, trialsOf("monitor", mon, monitor),
		trialsOf("monitor", mon, smallFile("store/keymap")), trialsOf("monitor", mon, smallFile("joined.json")),
		trialsOf("server", host, smallFile("server.json")), trialsOf("server", host, smallFile(config)),
		trialsOf("directory", osd(0), smallFile("store/store.json")), trialsOf("directory", osd(0), smallFile("capstan.meta")))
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
	rng    *rand.Rand
	client *site.Client
	rounds int
}

func newCampaign(t *testing.T, encrypted bool, rounds int) *campaign {
	seed := seeds.First(t)
	t.Logf("to repeat: make fault-damage SEED=%d FAULTS='%s'", seed, os.Getenv("FAULTS"))
	cl := site.New(t, site.Options{Disks: true, Weak: true, OSDDisks: 2, RawOSD: !encrypted, Encrypted: encrypted,
		OSDSize: "96MiB", Limit: time.Duration(10+rounds) * time.Minute})
	return &campaign{Cluster: cl, t: t, rng: rand.New(rand.NewPCG(seed, 0)), client: cl.AddClient("capstan", "")}
}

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
	c.client.Unmount()
	return r
}

// end reads all files before anybody has helped the cluster, and then heals it.
func (c *campaign) end(powerOn func()) []health.Warning {
	powerOn()
	c.client.Mount()
	c.client.Must("diff -r want mnt")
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

// tryOlderImage demands a warning of the OSDs. The monitor is just behind.
func (c *campaign) tryOlderImage() {
	r := c.begin()
	c.t.Logf("round %d on %s: %s", c.rounds, r.victim.Name, olderImage)
	warnings := c.end(c.injector().PowerOffAndDamage(func() func() {
		return func() {
			for _, d := range r.victim.WeakDisks() {
				d.Rewind(d.Written())
			}
		}
	}, c.Servers...))
	for _, osd := range r.victim.OSDs() {
		c.wantNamed(warnings, string(olderImage), osd, `acknowledged`)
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
