// Package absence has the faults in which a host is away or crashes while it writes, mostly together
// with a fault of a server. The host runs nothing but package witness. So, unlike the clients of the
// other workloads, it has files that nobody else uses, and no rival hastens its eviction.
//
// Start at kinds.go. trial.go has what comes before and after each kind.
package absence

import (
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/integration/internal/site"
	"github.com/capstan-fs/capstan/internal/testkit/witness"
)

// Settings keep the journals short enough to roll. The servers must have them.
const Settings = `mds_recovery_budget = "1s"`

// Faults lists the kinds. Each repairs its fault and judges the files before it returns.
var Faults = []site.Fault{
	kind("away-alone", alone),
	kind("away-failover", missFailover),
	kind("away-visited", visited),
	kind("away-crash", crash),
}

// Expiry takes five minutes: the host is away for about as long as a silent session lives.
var Expiry = kind("session-expiry", func(t *trial) {
	t.lasts = t.Around(witness.SessionExpiry)
	alone(t)
})

// Chosen returns those of all kinds, here, in package site and in more, that match $FAULTS. Expiry is
// among them only if no other is.
func Chosen(t *testing.T, sick []site.Sickness, more ...site.Fault) []site.Fault {
	kinds := site.Chosen(t, slices.Concat(site.Faults, []site.Fault{site.Pair}, Faults, more, site.SickFaults(sick))...)
	if len(kinds) == 0 {
		kinds = site.Chosen(t, Expiry)
	}
	if len(kinds) == 0 {
		t.Fatal("FAULTS matches no fault")
	}
	return kinds
}

func alone(t *trial) { t.hold(t.cutOff(), func() {}) }

func missFailover(t *trial) {
	leave := t.cutOff
	if t.oneIn(3) {
		leave = t.pause
	}
	twice := t.oneIn(3)
	t.hold(leave(), func() {
		t.killRank()
		if twice {
			time.Sleep(t.lasts / 2)
			t.killRank()
		}
	})
}

func visited(t *trial) {
	leave := t.cutOff
	if t.oneIn(2) {
		leave = t.cutFromOSD
	}
	visit := []witness.Visit{witness.Read, witness.Snapshot, witness.Change}[t.Rand.IntN(3)]
	t.hold(leave(), func() {
		t.note("%s by another host", visit)
		t.jobs.Go(func() { t.files.Receive(t.other, visit) })
	})
}

// crash ends the host and all metadata daemons, so that no warm cache is left. The daemons hang
// first, and the host's last writes reach only the OSDs.
func crash(t *trial) {
	t.note("crashes with every MDS")
	t.resume()
	t.must(t.writer.Sync()) // or an fsync would wait for the recent creates
	t.signalEveryMDS(syscall.SIGSTOP)
	t.work(time.Second)                                    // ample for the logs, and less than the ranks' leases
	t.writer.host.Signal(site.AnyProcess, syscall.SIGSTOP) // its guard must not report the crash
	t.writer.host.Signal(site.AnyProcess, syscall.SIGKILL)
	t.signalEveryMDS(syscall.SIGKILL)
	t.fate.Crashed = true
}

func (t *trial) signalEveryMDS(sig syscall.Signal) {
	for _, s := range t.Cluster.Servers {
		s.Signal(site.MDSProcess, sig)
	}
}

func (t *trial) killRank() {
	_, holder := t.Cluster.Roles()
	t.note("kill the MDS on %s", holder.Name)
	holder.Signal(site.MDSProcess, syscall.SIGKILL)
}

func (t *trial) cutOff() (back func()) {
	t.note("cut off")
	t.resume()
	return t.Cluster.Isolate(t.writer.host.Host)
}

func (t *trial) pause() (back func()) {
	t.note("paused")
	t.resume()
	return t.writer.host.Pause(site.MountProcess)
}

// cutFromOSD cuts the host off from a server that does not hold the rank of its files.
func (t *trial) cutFromOSD() (back func()) {
	t.Cluster.AwaitHealthy()
	_, holder := t.Cluster.Roles()
	host, far := t.writer.host.Node, t.Other(holder).Node
	t.note("cut off from %s", far.Name)
	t.fate.WaitedFor = true
	t.resume()
	t.Cluster.LAN.Partition(harness.Path{From: host, To: far}, harness.Path{From: far, To: host})
	return t.Cluster.LAN.Heal
}

// hold lets the host work while it is away, and then brings it back.
func (t *trial) hold(back, meanwhile func()) {
	over := time.After(t.lasts)
	t.note("for %v", t.lasts)
	t.work(0)
	meanwhile()
	<-over
	back()
}
