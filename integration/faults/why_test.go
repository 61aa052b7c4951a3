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
)

// diagnoses has, for each kind of fault, a pattern that `capstan why` must come to match while the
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
	for _, f := range faults {
		if diagnoses[f.name] == "" {
			t.Errorf("add to diagnoses what `capstan why` says during %s", f.name)
		}
	}
	if len(diagnoses) > len(faults) {
		t.Error("a diagnosis belongs to no fault")
	}
}

// checkWhy keeps each fault until `capstan why`, on a host that it does not affect, names the victim.
// There is no standby and nothing restarts a process, so the result does not depend on speed.
func checkWhy(t *testing.T, seed uint64, kinds []fault) {
	TestEveryFaultHasADiagnosis(t)
	t.Logf("to repeat: make faults SEED=%d", seed)
	cl := newCluster(t, options{disks: true, ranks: 3, limit: time.Duration(5+len(kinds)) * time.Minute})
	c := cycle{&checkers{workload: newWorkload(t, seed, 0), cluster: cl}, rand.New(rand.NewPCG(seed, 0))}
	for _, f := range kinds {
		cl.awaitWhy(regexp.MustCompile(`^nothing waits`))
		resume := func() {}
		if strings.HasPrefix(f.name, "kill-") {
			resume = cl.pauseSupervisors()
		}
		victim, repair := f.inject(c)
		if f.name == "full-disk" { // only a write finds out
			cl.clients[0].Must("dd if=/dev/zero of=mnt/big bs=1M count=64 conv=fsync &")
		}
		said := cl.awaitWhy(cl.diagnosis(f.name, victim))
		t.Logf("%s (%s):\n%s", f.name, victim, said)
		if strings.Contains(said, "capstan dev") || f.name != "kill-mount" && strings.HasPrefix(said, "nothing waits") {
			t.Errorf("why misleads during %s", f.name)
		}
		if resume(); repair != nil {
			repair()
		}
		for _, client := range cl.clients {
			if client.pids(mountProcess) == nil {
				client.remount()
			}
		}
		cl.awaitHealthy()
	}
}

// pauseSupervisors keeps the servers from restarting their daemons.
func (c *cluster) pauseSupervisors() (resume func()) {
	var resumes []func()
	for _, s := range c.servers {
		resumes = append(resumes, s.pause(serverProcess))
	}
	return func() {
		for _, resume := range resumes {
			resume()
		}
	}
}

// diagnosis fills in the pattern of a fault with each host that the description of its victim names.
func (c *cluster) diagnosis(fault, victim string) *regexp.Regexp {
	var hosts []host
	for _, s := range c.servers {
		hosts = append(hosts, s.host)
	}
	for _, cl := range c.clients {
		hosts = append(hosts, cl.host)
	}
	var patterns []string
	for _, h := range slices.DeleteFunc(hosts, func(h host) bool { return !strings.Contains(victim, h.Name) && victim != "all servers" }) {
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
	await(c.t, 500*time.Millisecond, func() (err error) {
		if said, err = c.admin.Run("capstan why"); !want.MatchString(said) {
			return errors.Join(err, fmt.Errorf("why does not match %s:\n%s", want, said))
		}
		return nil
	})
	return said
}
