package health

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/base/watch"
	"github.com/capstan-fs/capstan/internal/shell/admin"
	"github.com/capstan-fs/capstan/internal/shell/adminc"
	"github.com/capstan-fs/capstan/internal/triage"
	"github.com/capstan-fs/capstan/mds"
	mdsserver "github.com/capstan-fs/capstan/mds/server"
	"github.com/capstan-fs/capstan/objecter"
	"github.com/capstan-fs/capstan/osd"
	osdserver "github.com/capstan-fs/capstan/osd/server"
	"github.com/capstan-fs/capstan/wire"
)

// answers holds the replies of daemons, by "daemon command".
type answers map[string]any

// hang is a reply that never comes.
type hang struct{}

// checkAnswers checks a cluster whose maps show no problem.
func checkAnswers(t *testing.T, given answers) *Report {
	t.Helper()
	om := &clustermap.OSDMap{OSDs: map[wire.OSDID]clustermap.OSD{}}
	for id := range wire.OSDID(3) {
		om.OSDs[id] = clustermap.OSD{ID: id, Up: true, In: true, Addr: fmt.Sprintf("127.0.0.1:%d", id+1)}
	}
	rank := clustermap.RankInfo{State: clustermap.RankActive}
	rank.Daemon.Name = "a"
	fm := &clustermap.FSMap{MaxRanks: 1, Ranks: map[wire.Rank]clustermap.RankInfo{0: rank}}
	c := &adminc.Client{Sockets: map[string]string{}}
	for _, name := range []string{"mon.a", "mds.a", "osd.0", "osd.1", "osd.2"} {
		reg := admin.NewRegistry()
		for _, command := range []string{"slow", "status", "store", "why", "long-waits", "rank", "sessions", "quorum"} {
			reg.Register(command, func(json.RawMessage) (any, error) {
				reply := given[name+" "+command]
				if _, hangs := reply.(hang); hangs {
					<-t.Context().Done()
				}
				return reply, nil
			})
		}
		c.Sockets[name] = filepath.Join(t.TempDir(), "socket")
		server, err := admin.Serve(c.Sockets[name], reg)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(server.Close)
	}
	return StatusOf(om, fm).Check(t.Context(), c)
}

func TestHealthNamesTheEndOfEachChainFirst(t *testing.T) {
	op := func(tid uint64, ms int64, kind string, on wire.OSDID) osd.OpState {
		return osd.OpState{Tid: tid, SinceMs: ms, On: []osd.WaitOn{{Kind: kind, OSD: on}}}
	}
	ops := func(list ...osd.OpState) osdserver.Waits { return osdserver.Waits{Ops: list} }
	rank := func(leaseMs int64, w mds.Wait, objects ...objecter.OpenOp) mdsserver.Waits {
		return mdsserver.Waits{Daemon: "mds.a", State: "active", LeaseMs: leaseMs, Waits: []mds.Wait{w}, Objects: objects}
	}
	request := func(stage, on string) mds.Wait {
		return mds.Wait{Kind: "request", Stage: stage, SinceMs: 60_000, On: []mds.On{{Kind: on, Host: "web:/mnt"}}}
	}
	slow := watch.Report{Ops: []watch.Slow{{At: time.Now(), Ms: 2000}}}
	for name, c := range map[string]struct {
		given  answers
		want   string
		delays bool
	}{
		"idle":            {nil, "ok", false},
		"a short wait":    {answers{"osd.0 why": ops(op(1, 9000, "store", 0))}, "ok", true},
		"a file lock":     {answers{"mds.a long-waits": rank(1000, request("file-lock", "file-lock"))}, "ok", false},
		"a client":        {answers{"mds.a long-waits": rank(1000, request("caps", "client"))}, "error, BLOCKED web:/mnt, WAITING mds.a", true},
		"no lease":        {answers{"mds.a long-waits": rank(-1, mds.Wait{})}, "error, BLOCKED monitors", true},
		"a paced stream":  {answers{"osd.0 why": ops(osd.OpState{Stage: "backlog", SinceMs: 60_000})}, "ok", false},
		"only a queue":    {answers{"osd.0 why": ops(op(1, 11_000, "op", wire.NoOSD))}, "error, BLOCKED osd.0", true},
		"a hung daemon":   {answers{"osd.1 store": hang{}, "osd.0 slow": slow}, "warn, DAEMON_SILENT osd.1, SLOW_OPS osd.0", true},
		"a full monitor":  {answers{"mon.a store": MonSpace{Total: 1 << 34, Free: 1 << 29}}, "warn, MON_DISK mon.a", false},
		"a large monitor": {answers{"mon.a store": MonSpace{Total: 1 << 40, Free: 1 << 34}}, "ok", false},
		"the disk of a replica": {answers{
			"mds.a long-waits": rank(1000, request("journal", "journal"),
				objecter.OpenOp{Tid: 1, Object: "journal.0", OSD: 0, SinceMs: 60_000},
				objecter.OpenOp{Tid: 4, Object: "journal.1", OSD: 1, SinceMs: 3}),
			"osd.0 why":  ops(op(1, 60_000, "osd", 2), op(2, 50_000, "op", wire.NoOSD)),
			"osd.1 why":  ops(op(4, 2, "store", 1)),
			"osd.2 why":  ops(op(3, 60_000, "store", 2)),
			"mds.a slow": slow, "osd.0 slow": slow, "osd.1 slow": slow,
		}, "error, BLOCKED osd.2, SLOW_OPS osd.1, WAITING mds.a", true},
	} {
		t.Run(name, func(t *testing.T) {
			h := checkAnswers(t, c.given)
			got := []string{h.Status}
			for _, w := range h.Warnings {
				got = append(got, w.Code+" "+w.Subject)
			}
			if strings.Join(got, ", ") != c.want || h.DelaysClients() != c.delays {
				t.Errorf("want %s; delays clients: %v; got %s", c.want, h.DelaysClients(), h.Text())
			}
		})
	}
}

func TestAQuarantinedHostIsNotWaitedFor(t *testing.T) {
	om := &clustermap.OSDMap{OSDs: map[wire.OSDID]clustermap.OSD{0: {ID: 0, Addr: "sick:1"}, 1: {ID: 1, Up: true, Addr: "well:1"}}}
	s := StatusOf(om, &clustermap.FSMap{})
	s.maps.Mons = []clustermap.MonInfo{{Name: "sick", Addr: "sick:2"}, {Name: "well", Addr: "well:2"}}
	s.addSick(triage.Finding{Kind: triage.Network, OSDs: []wire.OSDID{0}})
	if got := strings.Join(s.outOfService(), " "); got != "osd.0 mon.sick" {
		t.Errorf("it leaves out %s", got)
	}
}
