package site

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/app/cluster/health"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// Sickness leaves a server half broken. The cluster must go on without its repair.
type Sickness struct {
	Name  string
	Codes string // one of which health must show first
	begin func(c Injector, s, other *Server) (repair func())
	pair  bool // the other server may be blamed instead
}

// A server that nobody hears any more is simply down.
const unreachable = "NETWORK OSD_DOWN"

// Sicknesses lists the kinds. Those of disks need Options.OSDDisks.
var Sicknesses = slices.Concat(NetworkSicknesses, []Sickness{
	{Name: "hung-disk", Codes: "DISK_HUNG", begin: func(c Injector, s, _ *Server) func() {
		return pick(c, s.osdDisks...).freeze(time.Hour)
	}},
	{Name: "slow-disk", Codes: "OSD_SLOW", begin: func(c Injector, s, _ *Server) func() {
		return pick(c, s.osdDisks...).freeze(2 * time.Second)
	}},
	{Name: "hung-state", Codes: "DISK_HUNG", begin: func(_ Injector, s, _ *Server) func() { return s.disk.freeze(time.Hour) }},
	{Name: "full-state", Codes: "MON_DISK", begin: func(_ Injector, s, _ *Server) func() { return s.disk.fill() }},
})

// NetworkSicknesses work on any cluster.
var NetworkSicknesses = []Sickness{
	{Name: "closed-ports", Codes: "NETWORK", begin: func(c Injector, s, _ *Server) func() {
		return c.drop(harness.Path{To: s.Node, Only: "tcp dport " + pick(c, "6800-6899", "6789-6899")})
	}},
	{Name: "one-port", Codes: "NETWORK MON_DOWN", begin: func(c Injector, s, _ *Server) func() {
		ports := []string{"6789", "6800"}
		for _, o := range c.Cluster.AwaitHealthy().OSDs {
			if port, here := strings.CutPrefix(o.Addr, s.IP+":"); here {
				ports = append(ports, port)
			}
		}
		return c.drop(harness.Path{To: s.Node, Only: "tcp dport " + pick(c, ports...)})
	}},
	{Name: "cut-pair", Codes: "NETWORK", pair: true, begin: func(c Injector, s, other *Server) func() {
		paths := []harness.Path{{From: s.Node, To: other.Node}, {From: other.Node, To: s.Node}}
		return c.drop(paths[:1+c.Rand.IntN(2)]...)
	}},
	{Name: "large-packets", Codes: unreachable, begin: func(c Injector, s, _ *Server) func() {
		return c.drop(c.linkOf(s, "ip length > 1200")...)
	}},
	{Name: "lossy-link", Codes: "NETWORK", begin: func(c Injector, s, _ *Server) func() {
		segments := func(n int) { // the bridge would otherwise see many packets as one
			for _, each := range c.Cluster.Servers {
				each.Must(fmt.Sprint("ip link set eth0 gso_max_segs ", n))
			}
		}
		segments(1)
		heal := c.drop(c.linkOf(s, harness.Loss(20))...)
		return func() {
			heal()
			segments(65535)
		}
	}},
	{Name: "slow-link", Codes: unreachable, begin: func(_ Injector, s, _ *Server) func() {
		s.Must("tc qdisc add dev eth0 root tbf rate 1mbit burst 4k latency 300ms")
		return func() { s.Must("tc qdisc del dev eth0 root") }
	}},
}

// linkOf selects some packets from a server, to it, or both.
func (c Injector) linkOf(s *Server, only string) []harness.Path {
	both := []harness.Path{{From: s.Node, Only: only}, {To: s.Node, Only: only}}
	return pick(c, both, both, both[:1], both[1:])
}

func (c Injector) drop(paths ...harness.Path) (heal func()) {
	c.Cluster.t.Log("dropping", paths)
	c.Cluster.LAN.Partition(paths...)
	return c.Cluster.LAN.Heal
}

// Patient is a server with a Sickness.
type Patient struct {
	Sickness
	cluster *Cluster
	blamed  []*Server
	before  []osdBoot
	began   time.Time
	repair  func()
}

// Begin makes a server of a healthy cluster sick.
func (k Sickness) Begin(c Injector, s *Server) *Patient {
	p := &Patient{Sickness: k, cluster: c.Cluster, blamed: []*Server{s}, before: c.Cluster.osdBoots()}
	other := c.Other(s)
	if k.pair {
		p.blamed = append(p.blamed, other)
	}
	p.repair = k.begin(c, s, other)
	p.began = time.Now()
	return p
}

// AwaitVerdict waits until the first warning of health names the sick server, and returns it.
func (p *Patient) AwaitVerdict() (verdict string) {
	testkit.Await(p.cluster.t, "a verdict on "+p.Name, func() error {
		asked := time.Since(p.began)
		out, err := p.cluster.Admin.Run("capstan health --json 2>health.log")
		var report health.Report
		if json.Unmarshal([]byte(out), &report) == nil && len(report.Warnings) > 0 {
			w := report.Warnings[0]
			verdict = fmt.Sprintf("%s %s: %s", w.Code, w.Subject, w.What)
			p.cluster.t.Logf("health from %.0f to %.0f s: %s %s", asked.Seconds(), time.Since(p.began).Seconds(), w.Code, w.Subject)
			names := w.Subject
			if w.Code == "OSD_DOWN" || w.Code == "OSD_SLOW" {
				names += w.What
			}
			named := slices.ContainsFunc(p.blamed, func(s *Server) bool { return strings.Contains(names, s.Name) })
			if named && slices.Contains(strings.Fields(p.Codes), w.Code) {
				return nil
			}
		}
		return fmt.Errorf("health (%v) does not begin with %s for %s:\n%s", err, p.Codes, p.blamed[0].Name, out)
	})
	return verdict
}

// Repair ends the sickness, and checks that it has cost the OSDs of no healthy server.
func (p *Patient) Repair() {
	p.repair()
	struck := map[string]bool{}
	for _, o := range p.cluster.osdBoots() {
		if !slices.Contains(p.before, o) {
			ip, _, _ := strings.Cut(o.Addr, ":")
			struck[ip] = true
		}
	}
	if len(struck) > 1 || len(struck) == 1 && !slices.ContainsFunc(p.blamed, func(s *Server) bool { return struck[s.IP] }) {
		p.cluster.t.Errorf("%s of %s: OSDs were marked down on %v\n%s", p.Name, p.blamed[0].Name, struck,
			p.cluster.Admin.Must("capstan events --since 1m"))
	}
}

// osdBoot changes whenever an OSD is marked down.
type osdBoot struct {
	Addr      string `json:"addr"`
	Up        bool   `json:"up"`
	BootEpoch uint64 `json:"boot_epoch"`
}

func (c *Cluster) osdBoots() []osdBoot {
	var dump struct {
		OSDs []osdBoot `json:"osds"`
	}
	testkit.Await(c.t, "the OSD map", func() error {
		out, err := c.Admin.Run("capstan osd dump --json 2>dump.log")
		if err != nil {
			return err
		}
		return json.Unmarshal([]byte(out), &dump)
	})
	if len(dump.OSDs) == 0 || dump.OSDs[0].BootEpoch == 0 {
		c.t.Fatalf("osd dump has no boot epochs: %v", dump)
	}
	return dump.OSDs
}

// SickFaults makes faults of sicknesses. Each lasts until health has named the server, and the
// applications have worked beside it.
func SickFaults(kinds []Sickness) (faults []Fault) {
	for _, k := range kinds {
		faults = append(faults, Fault{"sick-" + k.Name, func(c Injector) (string, func()) {
			c.Cluster.AwaitHealthy()
			leader, holder := c.Cluster.Roles()
			s := pick(c, leader, holder, c.server())
			c.Cluster.t.Logf("%s %s of %s; %s leads, and %s has rank 0", time.Now().Format("15:04:05.000"), k.Name, s.Name, leader.Name, holder.Name)
			p := k.Begin(c, s)
			c.AwaitProgress()
			verdict := p.AwaitVerdict()
			c.AwaitProgress()
			p.Repair()
			return verdict, nil
		}})
	}
	return faults
}
