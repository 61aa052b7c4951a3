package site

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit/witness"
)

// Injector chooses the victims of faults.
type Injector struct {
	Cluster *Cluster
	Rand    *rand.Rand
	Warn    func(Harm) // is called before a fault that applications may notice

	AwaitProgress func() // of all applications
}

// Harm is what a fault may do to applications, besides making them wait.
type Harm struct {
	Victim *Client // its calls may fail, and it may be evicted
	Full   bool    // calls may fail with ENOSPC
}

// Fault is a kind of fault. Inject returns its victim, and its repair unless a supervisor does that.
type Fault struct {
	Name   string
	Inject func(Injector) (victim string, repair func())
}

// Faults lists the kinds of fault. None of them destroys more than the redundancy covers.
var Faults = []Fault{
	{"kill-mds", func(c Injector) (string, func()) { return c.kill(c.holder().Host, MDSProcess) }},
	{"kill-osd", func(c Injector) (string, func()) { return c.kill(c.server().Host, OSDProcess) }},
	{"kill-monitor", func(c Injector) (string, func()) { return c.kill(c.leader().Host, MonProcess) }},
	{"kill-mount", func(c Injector) (string, func()) { return c.kill(c.client().Host, MountProcess) }},
	{"stop-server", func(c Injector) (string, func()) {
		s, sig := c.server(), pick(c, syscall.SIGTERM, syscall.SIGKILL)
		s.Stop(sig)
		return fmt.Sprintf("%s, %v", s.Name, sig), s.Start
	}},
	{"pause-daemon", func(c Injector) (string, func()) {
		s, process := c.server(), pick(c, MonProcess, OSDProcess, MDSProcess)
		return process + "on " + s.Name, s.Pause(process)
	}},
	{"pause-server", func(c Injector) (string, func()) {
		s := c.server()
		return s.Name, s.Pause(AnyProcess)
	}},
	{"partition", func(c Injector) (string, func()) {
		s := c.server()
		if other := c.Other(s); c.Rand.IntN(2) == 0 {
			c.Cluster.LAN.Partition(harness.Path{From: s.Node, To: other.Node}, harness.Path{From: other.Node, To: s.Node})
			return s.Name + " from " + other.Name, c.Cluster.LAN.Heal
		}
		return s.Name, c.Cluster.Isolate(s.Host)
	}},
	{"one-way", func(c Injector) (string, func()) {
		s := c.server()
		p := pick(c, harness.Path{From: s.Node}, harness.Path{To: s.Node}, harness.Path{From: s.Node, To: c.Other(s).Node})
		c.Cluster.LAN.Partition(p)
		return nameOf(p.From) + " to " + nameOf(p.To), c.Cluster.LAN.Heal
	}},
	{"cut-client", func(c Injector) (string, func()) {
		cl := c.client()
		if c.Rand.IntN(3) == 0 {
			return cl.Name + ", paused", cl.Pause(MountProcess)
		}
		return cl.Name, c.Cluster.Isolate(cl.Host)
	}},
	{"full-disk", func(c Injector) (string, func()) {
		c.Warn(Harm{Full: true})
		s := c.server()
		return s.Name, s.disks()[0].fill()
	}},
	{"power-loss", func(c Injector) (string, func()) {
		s := c.server()
		return s.Name, c.powerOff(s)
	}},
	{"blackout", Injector.blackout},
}

// Pair is a fault of a client, and one of a server while it lasts. The second is none that sets a
// partition, which would replace that of the first.
var Pair = Fault{"pair", func(c Injector) (string, func()) {
	names := []string{
		pick(c, "cut-client", "cut-client", "kill-mount"),
		pick(c, "kill-mds", "kill-mds", "kill-osd", "kill-monitor", "stop-server", "pause-server"),
	}
	var victims []string
	var repairs []func()
	for _, name := range names {
		victim, repair := Faults[slices.IndexFunc(Faults, func(f Fault) bool { return f.Name == name })].Inject(c)
		victims = append(victims, name+" "+victim)
		if repair != nil {
			repairs = append(repairs, repair)
		}
	}
	return strings.Join(victims, " and "), func() {
		for _, repair := range repairs {
			repair()
		}
	}
}}

// Chosen returns the kinds whose names match $FAULTS.
func Chosen(t *testing.T, kinds ...Fault) []Fault {
	only, err := regexp.Compile(os.Getenv("FAULTS"))
	must(t, err)
	return slices.DeleteFunc(slices.Clone(kinds), func(f Fault) bool { return !only.MatchString(f.Name) })
}

func pick[T any](c Injector, among ...T) T { return among[c.Rand.IntN(len(among))] }

func nameOf(h *harness.Node) string {
	if h == nil {
		return "all"
	}
	return h.Name
}

func (c Injector) server() *Server { return pick(c, c.Cluster.Servers...) }

// Other picks another server.
func (c Injector) Other(s *Server) *Server {
	return pick(c, slices.DeleteFunc(slices.Clone(c.Cluster.Servers), func(o *Server) bool { return o == s })...)
}

func (c Injector) leader() *Server {
	s, _ := c.Cluster.Roles()
	return s
}

func (c Injector) holder() *Server {
	_, s := c.Cluster.Roles()
	return s
}

// client picks a victim. Its applications may see errors, and no others.
func (c Injector) client() *Client {
	victim := pick(c, c.Cluster.Clients...)
	c.Warn(Harm{Victim: victim})
	return victim
}

func (Injector) kill(h Host, process string) (string, func()) {
	h.Signal(process, syscall.SIGKILL)
	return h.Name, nil
}

// Duration says how long a fault lasts. It is often too short for any timeout, and otherwise near the
// daemons' leases. With long, every third one is near a timeout of the sessions.
func (c Injector) Duration(long bool) time.Duration {
	switch n := c.Rand.IntN(3); {
	case n == 0 && long:
		return c.Around(witness.RevokeDeadline, witness.SessionValidity, witness.StreamTimeout)
	case n == 1:
		return c.Around(witness.ReconnectWindow)
	}
	return c.unlessSet(time.Duration(200+c.Rand.IntN(1500)) * time.Millisecond)
}

// Around draws a duration on either side of one of the timeouts.
func (c Injector) Around(timeouts ...time.Duration) time.Duration {
	return c.unlessSet(witness.Around(c.Rand, timeouts...))
}

// unlessSet lets $LASTS, in seconds, override a duration.
func (c Injector) unlessSet(drawn time.Duration) time.Duration {
	return cmp.Or(time.Duration(Number(c.Cluster.t, "LASTS", 0))*time.Second, drawn)
}
