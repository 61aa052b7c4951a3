package cluster

import (
	"context"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/adminc"
	"github.com/capstan-fs/capstan/internal/printable"
	"github.com/capstan-fs/capstan/internal/watch"
	osdserver "github.com/capstan-fs/capstan/osd/server"
	"github.com/capstan-fs/capstan/wire"
)

// Warning is something that is wrong with a cluster, and the command that helps.
type Warning struct {
	Code     string `json:"code"`     // of HealthCodes
	Severity string `json:"severity"` // warn: it goes on; error: somebody waits, or data is at risk
	Subject  string `json:"subject"`  // osd.1, rank 0, mon.b, cluster
	What     string `json:"what"`     // the cause, in a sentence
	Do       string `json:"do"`       // what helps
}

// HealthCode is one row of docs/reference/health.md.
type HealthCode struct{ Code, Severity, Means, Do string }

// Severities.
const (
	sevWarn  = "warn"
	sevError = "error"
)

// HealthCodes lists every code that `capstan health` can show.
var HealthCodes = []HealthCode{
	{"WRONG", sevError, "The cluster runs with seeded bugs.", "store nothing of value here; create another cluster with `capstan dev up` without --wrong"},
	{"MON_DOWN", sevWarn, "A monitor is unreachable.", "start it: `capstan server`, `capstan dev up --dir D` or `capstan mon --name X`"},
	{"OSD_FULL", sevError, "An OSD is full; writes fail.", "delete files; `capstan osd df` shows which OSD is full"},
	{"OSD_HOST_FULL", sevError, "The file system under an OSD is full; writes wait.", "free space on that host; see `capstan daemon osd.N store`"},
	{"OSD_NEARFULL", sevWarn, "An OSD is nearly full.", "delete files or add OSDs; see `capstan osd df`"},
	{"OSD_DOWN", sevWarn, "An OSD is down.", "read its log and start it (`capstan server`, `capstan dev up --dir D` or `capstan osd --id N`), or give it up with `capstan osd out N`"},
	{"PG_LOST", sevError, "The store of a PG's last member is gone.", "restore the disk, or find an older copy with `capstan pg copies PG` and use it with `capstan pg revive PG osd.N`"},
	{"OBJECT_DAMAGED", sevError, "An object has no known good replica; reads fail with EIO.", "`capstan pg query PG` names it; start an OSD with a good copy or rewrite the file, then `capstan pg deep-scrub PG` or `pg repair`"},
	{"PG_STUCK", sevError, "PGs have no primary or are below `min_size`; I/O waits.", "`capstan pg ls` shows what each waits for"},
	{"PG_DEGRADED", sevWarn, "PGs have too few in-sync replicas.", "recovery starts once the OSDs are up; `capstan pg ls` shows progress"},
	{"POOL_SIZE_ONE", sevWarn, "A pool has one replica (an open cluster of one OSD on loopback excepted).", "join more servers, or run `capstan pool set NAME size 3`"},
	{"REPLICAS_SHARE_HOST", sevWarn, "Replicas of a PG share a CRUSH host, or an IP address other than loopback.", "add hosts, or give each OSD its real host with `capstan osd crush move N host=NAME`"},
	{"LOOPBACK_ADDRESS", sevWarn, "Some daemons advertise a loopback address, and others do not.", "find the daemon with `capstan status`; set `advertise`, or correct its listen address"},
	{"CLUSTER_OPEN", sevWarn, "A daemon listens beyond loopback, and no key is required.", "secure the cluster, starting with `capstan auth enable`"},
	{"RANK_NONE", sevError, "No MDS has ever joined.", "start a metadata daemon: `capstan dev up --dir D` or `capstan mds`"},
	{"RANK_FAILED", sevError, "A rank has no daemon; its subtrees are unavailable.", "start a metadata daemon: `capstan dev up --dir D` or `capstan mds`"},
	{"RANK_DAMAGED", sevError, "A rank stopped at an unreadable object.", "restore the object named in the MDS log, run `capstan fs repaired N` and start the daemon"},
	{"RANK_SURPLUS", sevWarn, "A stopping rank is still exporting its subtrees.", "`capstan why` and the MDS log show what remains; `capstan fs set ranks N` can keep the rank"},
	{"RANK_RECOVERING", sevWarn, "A rank is failing over; requests wait.", "`capstan why` shows what it waits for; `capstan pg ls` if PGs are stuck"},
	{"RANK_THROTTLED", sevWarn, "A rank holds requests back to stay within its memory: the OSDs do not keep up with its writes, or its cache is full.", "`capstan why` shows what the requests wait for; check the OSDs, or raise mds_cache_memory"},
	{"SLOW_OPS", sevWarn, "Operations exceeded `slow_op` in the last minute (a process's first 5 s excepted).", "`capstan daemon NAME slow` shows the slow stage"},
	{"WAITING", sevWarn, "A request has waited at a rank for over 5 s.", "`capstan why` shows the cause"},
	{"CLIENT_SILENT", sevWarn, "A client's session is stale or being evicted.", "find it with `capstan sessions`, then resume or stop it"},
}

// warn makes a warning of a code; do "" takes the table's.
func warn(code, subject, do, format string, a ...any) Warning {
	i := slices.IndexFunc(HealthCodes, func(h HealthCode) bool { return h.Code == code })
	if do == "" {
		do = HealthCodes[i].Do
	}
	return Warning{Code: code, Severity: HealthCodes[i].Severity, Subject: subject, What: fmt.Sprintf(format, a...), Do: do}
}

// warnings lists what is wrong by the maps, the worst first.
func warnings(om *clustermap.OSDMap, fm *clustermap.FSMap, pgs PGStatus) []Warning {
	out := []Warning{}
	add := func(code, subject, do, format string, a ...any) {
		out = append(out, warn(code, subject, do, format, a...))
	}
	if om.Full {
		add("OSD_FULL", fullest(om), "", "%s is full: nothing can be written until something is deleted", fullest(om))
	}
	if len(fm.Ranks) == 0 {
		add("RANK_NONE", "rank 0", "", "no rank")
	}
	for _, r := range sortedRanks(fm) {
		subject := fmt.Sprintf("rank %d", r)
		in := fm.Ranks[r]
		if !fm.Wanted(r) {
			continue // it has stopped, as it should
		}
		if in.State == clustermap.RankStopping && uint32(r) >= fm.MaxRanks {
			continue // … or is about to
		}
		switch in.State {
		case clustermap.RankActive:
			if uint32(r) >= fm.MaxRanks {
				add("RANK_SURPLUS", subject, "", "rank %d is to stop, and still owns directories: it hands them over", r)
			}
		case clustermap.RankDamaged:
			add("RANK_DAMAGED", subject, fmt.Sprintf("the log of the metadata daemon names the object; restore it, then `capstan fs repaired %d` and start the daemon", r), "rank %d is damaged: it found an object that it cannot read, and stopped", r)
		case clustermap.RankFailed, clustermap.RankStopped:
			add("RANK_FAILED", subject, "", "rank %d is %v: no daemon holds it", r, in.State)
		case clustermap.RankNone:
			if r > 0 {
				add("RANK_FAILED", subject, fmt.Sprintf("start a metadata daemon (`capstan dev up --dir D --ranks %d` or `capstan mds`), or ask for fewer ranks: `capstan fs set ranks %d`", fm.MaxRanks, r),
					"rank %d was never held: no daemon is free for it", r)
				break
			}
			fallthrough
		default:
			add("RANK_RECOVERING", subject, "", "rank %d is %v", r, in.State)
		}
	}
	for _, id := range om.OSDIDs() {
		o := om.OSDs[id]
		if o.Up {
			continue
		}
		gone := fmt.Sprintf("`capstan osd out %d` when it will not come back", id)
		if (!o.In || o.Reweight == 0) && !needed(om, id) {
			gone = fmt.Sprintf("no PG needs it: `capstan osd rm %d` when it will not come back", id)
		}
		add("OSD_DOWN", fmt.Sprintf("osd.%d", id), fmt.Sprintf("start it (`capstan server`, `capstan dev up --dir D` or `capstan osd --id %d`); its log says why it ended; %s", id, gone), "osd.%d is down", id)
	}
	for _, pg := range om.PGIDs() {
		if cfg := om.PGs[pg]; om.Lost(cfg) {
			mb := cfg.InSync[0]
			add("PG_LOST", fmt.Sprintf("pg %v", pg), fmt.Sprintf("bring that disk back; else `capstan pg copies %v` shows who has an older copy, and `capstan pg revive %v osd.N` goes on with it", pg, pg),
				"pg %v is lost: its last member was osd.%d with store %v, which is gone", pg, mb.ID, mb.UUID)
		}
	}
	if pgs.Stuck > 0 {
		add("PG_STUCK", "cluster", "", "%d of %d PGs stuck: reads or writes of their objects wait", pgs.Stuck, pgs.Total)
	}
	if n := pgs.Total - pgs.Clean - pgs.Stuck; n > 0 {
		add("PG_DEGRADED", "cluster", "", "%d of %d PGs with too few replicas", n, pgs.Total)
	}
	if om.NearFull && !om.Full {
		add("OSD_NEARFULL", fullest(om), "", "%s is nearly full", fullest(om))
	}
	return out
}

// needed reports whether any PG names the OSD.
func needed(om *clustermap.OSDMap, id wire.OSDID) bool {
	is := func(m clustermap.Member) bool { return m.ID == id }
	for _, pg := range om.PGs {
		if slices.ContainsFunc(pg.InSync, is) || slices.ContainsFunc(pg.Learners, is) {
			return true
		}
	}
	return false
}

// fullest names the OSD that has the least room, for its size.
func fullest(om *clustermap.OSDMap) string {
	name, most := "an OSD", -1.0
	for _, id := range om.OSDIDs() {
		if o := om.OSDs[id]; o.Up && o.Total > 0 && float64(o.Used)/float64(o.Total) > most {
			name, most = fmt.Sprintf("osd.%d", id), float64(o.Used)/float64(o.Total)
		}
	}
	return name
}

func sortedRanks(fm *clustermap.FSMap) []wire.Rank {
	var out []wire.Rank
	for r := range fm.Ranks {
		out = append(out, r)
	}
	slices.Sort(out)
	return out
}

// Health is what `capstan health` shows.
type Health struct {
	Status   string    `json:"status"` // ok, warn, error
	Warnings []Warning `json:"warnings"`
}

// Exit is the status to end with, as monitoring plugins do: 0 ok, 1 warn, 2 error.
func (h *Health) Exit() int {
	return slices.Index([]string{"ok", sevWarn, sevError}, h.Status)
}

// CheckHealth asks the monitors, the daemons, and the mounts of this machine. Dir is as for Admin.
func (e *Env) CheckHealth(ctx context.Context, dir string) (*Health, error) {
	s, err := e.Status(ctx)
	if err != nil {
		return nil, err
	}
	return healthOf(append(s.Warnings, daemonHealth(ctx, e.Admin(ctx, dir), s.Cluster)...)), nil
}

func healthOf(list []Warning) *Health {
	h := &Health{Status: "ok", Warnings: list}
	for _, w := range list {
		if h.Status != sevError {
			h.Status = w.Severity
		}
	}
	return h
}

// daemonHealth asks daemons and local mounts what the maps do not say.
func daemonHealth(ctx context.Context, c *adminc.Client, cluster string) []Warning {
	var mu sync.Mutex
	var wg sync.WaitGroup
	out := []Warning{}
	add := func(w Warning) {
		mu.Lock()
		out = append(out, w)
		mu.Unlock()
	}
	ask := func(path, cmd string, into any) error {
		if filepath.IsAbs(path) { // a mount's socket; else the name of a daemon
			return askInto(ctx, path, cmd, into)
		}
		return c.Ask(ctx, path, cmd, into)
	}
	slow := func(name, path string) (answers bool) {
		var r watch.Report
		var st struct{ Started time.Time }
		if ask(path, "slow", &r) != nil || ask(path, "status", &st) != nil {
			return false
		}
		if n, o := slowNow(r.Ops, st.Started, time.Now()); n > 0 {
			add(warn("SLOW_OPS", name, fmt.Sprintf("`capstan daemon %s slow` names the stages", name), "slow operations in the last minute: %d; the newest took %.1f s: %s, %s: %s", n, o.Ms/1000, o.What, o.Stage, o.Owner))
		}
		return true
	}
	for _, name := range c.Names("") {
		wg.Go(func() {
			switch {
			case strings.HasPrefix(name, "osd.") && slow(name, name):
				var st osdserver.StoreState
				if ask(name, "store", &st) == nil && st.HostFull {
					add(warn("OSD_HOST_FULL", name, fmt.Sprintf("make room in the file system of %s, or delete files of Capstan", st.Dir), "writes of %s wait: the file system of %s has no room", name, st.Dir))
				}
			case strings.HasPrefix(name, "mds.") && slow(name, name):
				rankHealth(ask, name, name, add)
			}
		})
	}
	wg.Go(func() {
		for _, m := range mountsOf(ctx, cluster) {
			slow(m.Point, controlPath(m.Dev))
		}
	})
	wg.Wait()
	slices.SortFunc(out, func(a, b Warning) int { return strings.Compare(a.Code+a.Subject, b.Code+b.Subject) })
	return out
}

// warmUp is how long a daemon or mount may be slow after its start: it waits for others that start as well.
const warmUp = 5 * time.Second

// slowNow counts the slow operations of the last minute that began when their daemon had warmed up, and
// picks the newest.
func slowNow(ops []watch.Slow, started, now time.Time) (n int, newest watch.Slow) {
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

func rankHealth(ask func(path, cmd string, into any) error, name, path string, add func(Warning)) {
	var w struct {
		Waits []struct {
			Kind, What string
			For        []string
			SinceMs    int64 `json:"since_ms"`
		}
	}
	if ask(path, "why", &w) == nil {
		for _, x := range w.Waits {
			if x.Kind == "request" && x.SinceMs > 5000 {
				add(warn("WAITING", name, "", "%s has waited for %s: %s", x.What, shortTime(x.SinceMs), strings.Join(x.For, "; ")))
			}
		}
	}
	var causes []string
	if ask(path, "throttle", &causes) == nil && len(causes) > 0 {
		add(warn("RANK_THROTTLED", name, "", "%s", strings.Join(causes, "; ")))
	}
	var sessions []struct {
		Host, State string
		PID         int
		Renewed     int64 `json:"renewed_seconds_ago"`
	}
	if ask(path, "sessions", &sessions) == nil {
		for _, s := range sessions {
			if s.State == "stale" || s.State == "evicting" {
				add(warn("CLIENT_SILENT", s.Host, "", "%s (pid %d) is %s: not heard of for %d s", s.Host, s.PID, s.State, s.Renewed))
			}
		}
	}
}

// Text is the health for people.
func (h *Health) Text() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s\n", h.Status)
	for _, w := range h.Warnings {
		printable.Fprintf(&b, "%-5s %-15s %s: %s\n      → %s\n", w.Severity, w.Code, w.Subject, w.What, w.Do)
	}
	return b.String()
}

// WriteHealthDocs writes docs/reference/health.md.
func WriteHealthDocs(w io.Writer) error {
	var b strings.Builder
	b.WriteString("# Health codes\n\n" +
		"<!-- Generated by make docs from internal/cluster/health.go. -->\n\n" +
		"`capstan health` asks all daemons and this host's mounts. It exits with 0 if healthy,\n" +
		"1 on warnings, 2 on errors and 3 if no monitor answers, as monitoring plugins expect. Service\n" +
		"continues under a warning. An error means that I/O is blocked or data is at risk.\n\n" +
		"`--json` prints `{status: ok|warn|error, warnings: [{code, severity, subject, what, do}]}`.\n" +
		"Codes keep their meaning; releases may add new ones.\n\n" +
		"| code | severity | meaning | action |\n" +
		"|---|---|---|---|\n")
	for _, c := range HealthCodes {
		fmt.Fprintf(&b, "| `%s` | %s | %s | %s |\n", c.Code, c.Severity, c.Means, c.Do)
	}
	_, err := io.WriteString(w, b.String())
	return err
}
