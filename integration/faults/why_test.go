package faults

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/integration/internal/site"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// diagnoses has, for each kind of site.Fault, a pattern that `capstan why` must come to match while the
// fault lasts. HOST stands for the name of a victim and ADDR for its address.
var diagnoses = map[string]string{
	"kill-mds":     `mds\.HOST at ADDR: does not answer|mds rank 0: has no daemon`,
	"kill-osd":     `osd\.\d on HOST at ADDR: (does not answer|is down)`,
	"kill-monitor": `mon\.HOST at ADDR: does not answer`,
	"kill-mount":   `mount MOUNT\b.*does not answer`,
	"stop-server":  `(?s)mon\.HOST at ADDR: does not answer.*osd\.\d on HOST at ADDR: is down`,
	"pause-daemon": `(mon\.|mds\.|osd\.\d on )HOST at ADDR: (does not answer|is down)|mds rank \d: has no daemon`,
	"pause-server": `(?s)mon\.HOST at ADDR: does not answer.*osd\.\d on HOST at ADDR: is down`,
	"partition":    `osd\.\d on HOST at ADDR: (is down|answers this host, but not osd\.\d on node\d at 10\.)`,
	"one-way":      `osd\.\d on HOST at ADDR: (is down|answers this host, but not osd\.\d on node\d at 10\.)`,
	"cut-client":   `client HOST:MOUNT \(pid \d+\): has not renewed its session|mount MOUNT: does not answer`,
	"full-disk":    `osd\.\d on HOST at ADDR: (cannot write, because the file system of \S+ is full|is full)`,
	"power-loss":   `(?s)mon\.HOST at ADDR: does not answer.*osd\.\d on HOST at ADDR: is down`,
	"blackout":     `no monitor answers at .*ADDR`,
}

func TestEveryFaultHasADiagnosis(t *testing.T) {
	for _, f := range site.Faults {
		if diagnoses[f.Name] == "" {
			t.Errorf("add to diagnoses what `capstan why` says during %s", f.Name)
		}
	}
	if len(diagnoses) > len(site.Faults) {
		t.Error("a diagnosis belongs to no fault")
	}
}

// checkWhy keeps each fault until `capstan why`, on a host that it does not affect, names the victim.
// There is no standby and nothing restarts a process, so the result does not depend on speed.
func checkWhy(t *testing.T, seed uint64, kinds []site.Fault) {
	TestEveryFaultHasADiagnosis(t)
	if len(kinds) == 0 {
		t.Skip("FAULTS matches no single fault")
	}
	t.Logf("to repeat: make faults SEED=%d", seed)
	cl := newCluster(t, "", site.Options{Disks: true, Ranks: 3, Limit: time.Duration(5+len(kinds)) * time.Minute})
	c := cycle{&checkers{workload: newWorkload(t, seed, 0), cluster: cl}, rand.New(rand.NewPCG(seed, 0))}
	for _, f := range kinds {
		cl.awaitWhy(regexp.MustCompile(`^nothing waits`))
		resume := func() {}
		if strings.HasPrefix(f.Name, "kill-") {
			resume = cl.pauseSupervisors()
		}
		victim, repair := f.Inject(c.injector())
		if f.Name == "full-disk" { // only a write finds out
			cl.clients[0].Must("dd if=/dev/zero of=mnt/big bs=1M count=64 conv=fsync &")
		}
		said := cl.awaitWhy(cl.diagnosis(f.Name, victim))
		t.Logf("%s (%s):\n%s", f.Name, victim, said)
		if strings.Contains(said, "capstan dev") || f.Name != "kill-mount" && strings.HasPrefix(said, "nothing waits") {
			t.Errorf("why misleads during %s", f.Name)
		}
		resume()
		if repair != nil {
			repair()
		}
		for _, client := range cl.clients {
			if client.PIDs(site.MountProcess) == nil {
				client.remount()
			}
		}
		cl.AwaitHealthy()
	}
}

// pauseSupervisors keeps the servers from restarting their daemons.
func (c *cluster) pauseSupervisors() (resume func()) {
	var resumes []func()
	for _, s := range c.Servers {
		resumes = append(resumes, s.Pause(site.ServerProcess))
	}
	return func() {
		for _, resume := range resumes {
			resume()
		}
	}
}

// diagnosis fills in the pattern of a fault with each host that the description of its victim names.
func (c *cluster) diagnosis(fault, victim string) *regexp.Regexp {
	var hosts []site.Host
	for _, s := range c.Servers {
		hosts = append(hosts, s.Host)
	}
	for _, cl := range c.clients {
		hosts = append(hosts, cl.Host)
	}
	var patterns []string
	for _, h := range slices.DeleteFunc(hosts, func(h site.Host) bool { return !strings.Contains(victim, h.Name) && victim != "all servers" }) {
		fill := strings.NewReplacer("HOST", h.Name, "ADDR", regexp.QuoteMeta(h.IP)+`:\d+`, "MOUNT", regexp.QuoteMeta(h.Dir+"/mnt"))
		patterns = append(patterns, "(?:"+fill.Replace(diagnoses[fault])+")")
	}
	if patterns == nil {
		c.t.Fatalf("%q names no host", victim)
	}
	return regexp.MustCompile(strings.Join(patterns, "|"))
}

func (c *cluster) awaitWhy(want *regexp.Regexp) (said string) {
	c.t.Helper()
	testkit.Await(c.t, "an explanation", func() (err error) {
		if said, err = c.Admin.Run("capstan why"); !want.MatchString(said) {
			return errors.Join(err, fmt.Errorf("why does not match %s:\n%s", want, said))
		}
		return nil
	})
	return said
}
