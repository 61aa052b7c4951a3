package health

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/capstan-fs/capstan/internal/app/cluster/encryption"
	"github.com/capstan-fs/capstan/internal/app/cluster/localmount"
	"github.com/capstan-fs/capstan/internal/app/cluster/why"
	"github.com/capstan-fs/capstan/internal/base/auditlog"
	"github.com/capstan-fs/capstan/internal/base/printable"
	"github.com/capstan-fs/capstan/internal/base/watch"
	"github.com/capstan-fs/capstan/internal/shell/adminc"
	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/osd"
	osdserver "github.com/capstan-fs/capstan/osd/server"
)

// findings are what the daemons and local mounts have said.
type findings struct {
	warnings  []Warning
	encrypted *EncryptedPlaces
	delayed   bool // some operation is older than delayedAfter
}

// daemonHealth asks daemons and local mounts what the maps do not say.
func daemonHealth(ctx context.Context, c *adminc.Client, mounts []localmount.Info) (found findings) {
	var mu sync.Mutex
	var wg sync.WaitGroup
	out := []Warning{}
	stores := map[string]osdserver.StoreState{}
	badReads := map[string]BadReads{}
	repairs := map[string][]Repair{}
	networks := map[string]osdserver.NetworkState{}
	add := func(w Warning) {
		mu.Lock()
		out = append(out, w)
		mu.Unlock()
	}
	ask := func(path, cmd string, into any) error {
		if filepath.IsAbs(path) { // a mount's socket; else the name of a daemon
			return localmount.Ask(ctx, path, cmd, into)
		}
		return c.Ask(ctx, path, cmd, into)
	}
	slow := func(name, path string) (answers bool) {
		var r watch.Report
		var st struct{ Started, Now time.Time }
		if ask(path, "slow", &r) != nil || ask(path, "status", &st) != nil {
			return false
		}
		if n, o := recentSlowOps(r.Ops, st.Started, cmp.Or(st.Now, time.Now())); n > 0 {
			add(warn("SLOW_OPS", name, fmt.Sprintf("`capstan daemon %s slow` names the stages", printable.Word(name)), "slow operations in the last minute: %d; the newest took %.1f s: %s waited for %s", n, o.Ms/1000, o.What, cmp.Or(o.Owner, o.Stage)))
		}
		return true
	}
	var daemons []string
	if !c.ClientKey {
		// A daemon that is known to be silent has a warning already.
		daemons = slices.DeleteFunc(c.Names(""), func(name string) bool { return c.Silence.Of(name) != nil })
		wg.Go(func() {
			e := EncryptionOf(adminc.Survey[encryption.Report](ctx, c, daemons, encryption.CommandReport))
			found.encrypted = e.count()
			for _, w := range e.Warnings() {
				add(w)
			}
		})
		wg.Go(func() {
			adminc.Each(daemons, func(_ int, name string) {
				var list []Repair
				if ask(name, "repairs", &list) == nil { // releases before 0.6.0 repair nothing
					mu.Lock()
					repairs[name] = list
					mu.Unlock()
				}
			})
		})
		wg.Go(func() {
			for _, w := range skewWarnings(readClocks(ctx, c)) {
				add(w)
			}
		})
	}
	wg.Go(func() {
		adminc.Each(daemons, func(_ int, name string) {
			switch {
			case strings.HasPrefix(name, "osd.") && slow(name, name):
				var st osdserver.StoreState
				if ask(name, "store", &st) != nil {
					return
				}
				var bad BadReads
				if ask(name, "bad-reads", &bad) != nil { // 0.2.0 counts from its start
					bad = BadReads{Count: st.Counters.BadBlocks + st.Counters.BadPairs}
				}
				var network osdserver.NetworkState
				hasNetwork := ask(name, "network", &network) == nil // 0.2.0 has none
				mu.Lock()
				stores[name], badReads[name] = st, bad
				if hasNetwork {
					networks[name] = network
				}
				mu.Unlock()
				var stats osd.Stats
				if ask(name, "stats", &stats) == nil && stats.CorruptFrames > 0 {
					add(corruptFramesWarning(name, st.Host, stats.CorruptFrames))
				}
				if st.HostFull {
					add(warn("OSD_HOST_FULL", name, fmt.Sprintf("make room in the file system of %s, or delete files of Capstan", st.Dir), "writes of %s wait: the file system of %s has no room", name, st.Dir))
				}
			case strings.HasPrefix(name, "mds.") && slow(name, name):
				rankHealth(ctx, c, name, add)
			case strings.HasPrefix(name, "mon."):
				var space MonSpace
				if ask(name, "store", &space) == nil {
					for _, w := range space.warnings(name) {
						add(w)
					}
				}
			}
		})
	})
	for _, m := range mounts {
		wg.Go(func() {
			if slow(m.Point, localmount.ControlSocket(m.Dev)) {
				mountHealth(ctx, m, add)
			}
		})
	}
	stalls := why.FindStalls(ctx, c, mounts)
	wg.Wait()
	out = append(out, waitingWarnings(stalls)...)
	out = append(out, silenceWarnings(c, daemons, stalls)...)
	out = append(out, diskWarnings(stores, badReads)...)
	out = append(out, repairWarnings(repairs)...)
	out = append(out, networkWarnings(networks)...)
	slices.SortFunc(out, func(a, b Warning) int { return strings.Compare(a.Code+a.Subject, b.Code+b.Subject) })
	// Each rank reports the same client.
	out = slices.CompactFunc(out, func(a, b Warning) bool {
		return strings.HasPrefix(a.Code, "CLIENT_") && b.Code == a.Code && b.Subject == a.Subject
	})
	found.warnings = withBlocked(out, stalls.Causes(blockedAfter))
	found.delayed = len(stalls.Causes(delayedAfter)) > 0
	return found
}

// warmUp is how long a process may be slow after it starts, while it waits for others to start.
const warmUp = 5 * time.Second

// recentSlowOps counts the last minute's slow operations that began after warmUp, and returns the
// newest.
func recentSlowOps(ops []watch.Slow, started, now time.Time) (n int, newest watch.Slow) {
	for _, o := range ops { // the newest first
		began := o.At.Add(-time.Duration(o.Ms * float64(time.Millisecond)))
		if now.Sub(o.At) >= time.Minute || began.Before(started.Add(warmUp)) {
			continue
		}
		if n++; n == 1 {
			newest = o
		}
	}
	return n, newest
}

// mountHealth finds nothing at a mount before version 0.5.0, which refuses the command.
func mountHealth(ctx context.Context, m localmount.Info, add func(Warning)) {
	var watches localmount.Watches
	err := localmount.Ask(ctx, localmount.ControlSocket(m.Dev), "watches", &watches)
	if err == nil && watches.Suspended > 0 {
		add(warn("WATCH_SUSPENDED", m.Point, "", "inotify watches that miss the changes of other hosts: %d of %d",
			watches.Suspended, watches.Suspended+watches.Followed))
	}
}

func rankHealth(ctx context.Context, c *adminc.Client, name string, add func(Warning)) {
	var damage mds.Damage
	if c.Ask(ctx, name, "damage", &damage) == nil && damage.Count > 0 {
		add(damageWarning(name, damage))
	}
	var failing mds.Schedules
	if c.Ask(ctx, name, "failing-schedules", &failing) == nil && len(failing.List) > 0 {
		add(scheduleWarning(failing))
	}
	var audit auditlog.Status
	if c.Ask(ctx, name, "audit", &audit) == nil && audit.Problem != "" {
		add(warn("AUDIT_BEHIND", name, "", "%s cannot store its audit log, and has dropped %d records: %s", name, audit.Dropped, audit.Problem))
	}
	var mirrors []mds.Mirror
	if c.Ask(ctx, name, "mirrors", &mirrors) == nil {
		for _, w := range mirrorWarnings(mirrors) {
			add(w)
		}
	}
	var causes []string
	if c.Ask(ctx, name, "throttle", &causes) == nil && len(causes) > 0 {
		add(warn("RANK_THROTTLED", name, "", "%s", strings.Join(causes, "; ")))
	}
	var sessions []struct {
		Host, State string
		PID         int
		Renewed     int64  `json:"renewed_seconds_ago"`
		BlockedBy   string `json:"blocked_by"`
	}
	if c.Ask(ctx, name, "sessions", &sessions) == nil {
		for _, s := range sessions {
			if s.State == "stale" || s.State == "evicting" {
				add(warn("CLIENT_SILENT", s.Host, "", "%s (pid %d) is %s: not heard of for %d s", s.Host, s.PID, s.State, s.Renewed))
			} else if s.BlockedBy != "" {
				add(warn("CLIENT_BLOCKED", s.Host, "", "%s (pid %d) gets no answer from %s, and other clients wait for its data", s.Host, s.PID, s.BlockedBy))
			}
		}
	}
}
