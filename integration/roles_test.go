package integration

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/shell/auth"
	"github.com/capstan-fs/capstan/internal/shell/conf"
	"github.com/capstan-fs/capstan/internal/testkit"
	"github.com/capstan-fs/capstan/monc"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/objecter"
	"github.com/capstan-fs/capstan/wire"
)

// messageRoles says which daemons accept each message type, and from which role up.
var messageRoles = []struct {
	at    string
	least wire.Role
	types string
}{
	{"mon", wire.RoleClient, "MonSubscribe MonCommand RateReport"},
	{"osd", wire.RoleClient, "OSDOp SpaceRequest OSDGoodbye"},
	{"mds", wire.RoleClient, `SessionOpen SessionClose Renew Reconnect Request CapUpdate CapRelease CapBusy LeaseAck
		LockCancel LocksComing LockProbeAck LocksReturn LoanReturn SessionResume QuotaRelease AwaitingSafe UsageReport WatchUpdate
		ChangeApplied`},
	{"mds", wire.RoleDaemon, "QuotaNotice CountOwners PageFetch Page PageNotice"},
	{"mon osd mds", wire.RoleAdmin, "AdminCommand"},
	{"mon", wire.RoleAdmin, "MonHello"},
	{"osd", wire.RoleAdmin, "PGScrub PGList PGLook"},
	{"mon", wire.RoleDaemon, "OSDBoot OSDStopping OSDStats OSDFailure PGCAS BlocklistAdd MDSBeacon InoRange MonJoin DaemonEnded OSDNote"},
	{"mon", wire.RoleDaemon, "ProbeReport"},
	{"osd mds", wire.RoleDaemon, "Probe"},
	{"osd", wire.RoleDaemon, `Repl ReplAck ReplNack Recon ReconState ReconFix LearnReq LearnStart CopyNext CopyRange
		CopyGet CopyObj ScrubReq ScrubMap ObjFetch ObjFetched ObjMend ObjBad LeaseReq LeaseGrant LeaseReleased
		ReadLeaseReq ReadLease OSDPing OSDPong OSDRoute ShardPut ShardGet ShardReply ShardQuery ShardDelete ShardsAudited`},
	{"mds", wire.RoleDaemon, `PeerHello Export Imported ExportEnd ExportAsk ImportEnded GiveBack Kept HandOn Sums SumsTaken
		SumsAsk SumsSaid RankLoad MoveDir MoveEnded SpreadDir StopPlacing LocksAsk LocksSaid Prepare Prepared Decided PartDone Climb
		Climbed Charge Charged PartAsk PartSays Copy CopySays Discover Replica ReplicaSays DirLock ScopeQuery ScopeReply
		SnapRound SnapAnswer SnapLock`},
	{"none", 0, `Hello HelloRefused SessionAck Goodbye Refusal AdminReply MonMaps MonNotLeader MonReply OSDBooted
		PGCASReply MDSBeaconAck InoRangeReply MonCommandReply MonStanding MonJoined OSDReply PGScrubReply PGListed
		PGLooked SpaceGrant SessionOpened SessionResumed SessionClosed RenewAck Reply Safe CapGrant Recall LeaseRevoke Reconnected
		Evicted LockQueued LocksLeave Redirect Parted LockProbe LocksRecall AtimeNotice QuotaRecall UsageAsk RateGrant ProbePlan
		LoanOffer LoanNotice WatchNotice`},
}

func roleMaySend(t *testing.T, role wire.Role, daemon string, typ wire.Type) bool {
	for _, row := range messageRoles {
		if slices.Contains(strings.Fields(row.types), strings.TrimPrefix(typ.String(), "wire.")) {
			return strings.Contains(row.at, daemon) && role >= row.least
		}
	}
	t.Fatalf("%v has no row in messageRoles: decide who may send it, here and in internal/shell/access/table.go", typ)
	return false
}

func createKey(c *harness.Cluster, name string, flags ...string) string {
	path := filepath.Join(c.Dir, name+".conf")
	c.Must(append([]string{"auth", "create", name, "--out", path}, flags...)...)
	return path
}

// keyHolder sends raw messages with one key.
type keyHolder struct {
	net   msgr.Network
	self  msgr.Peer
	maps  *monc.Client
	addrs map[string]string // by kind of daemon
}

func holdKey(t *testing.T, path string) *keyHolder {
	cfg, err := conf.Load(path)
	must(t, err)
	h := &keyHolder{}
	h.net, err = auth.ToolNetwork(msgr.TCP(), cfg, zerolog.Nop())
	must(t, err)
	h.self.Instance = auth.IdentityOf(h.net).Bind(wire.Instance{Kind: wire.KindClient, Nonce: keyHolders.Add(1)})
	h.maps, err = monc.Dial(t.Context(), monc.Config{Net: h.net, Addrs: cfg.MonAddrs, Self: h.self, Log: zerolog.Nop()})
	must(t, err)
	t.Cleanup(h.maps.Close)
	h.addrs = map[string]string{"mon": cfg.MonAddrs[0], "osd": h.maps.OSDMap().OSDs[0].Addr, "mds": h.maps.FSMap().Ranks[0].Daemon.Addr}
	return h
}

// refusals sends the messages and reports which were refused. Refusals leave in order, so that of a
// last message, which nobody accepts, shows that the others have been judged.
func (h *keyHolder) refusals(t *testing.T, daemon string, list ...wire.Message) []bool {
	const firstTid = 1000
	ctx, cancel := context.WithTimeout(t.Context(), testkit.TimeLeft(t))
	defer cancel()
	refused := make([]bool, len(list))
	c, err := msgr.DialCaller(ctx, h.net, h.addrs[daemon], h.self, func(_ *msgr.Conn, f *msgr.Frame) {
		if isRefusal(f.Msg) {
			refused[f.Tid-firstTid] = true
		}
	})
	must(t, err)
	defer c.Close()
	for i, m := range list {
		must(t, c.Conn().Send(uint64(firstTid+i), m))
	}
	if _, _, err := c.Call(ctx, &wire.Safe{}); err == nil || !strings.Contains(err.Error(), "permission denied") {
		t.Fatalf("%s answers the last message with %v", daemon, err)
	}
	return refused
}

func isRefusal(m wire.Message) bool {
	switch m := m.(type) {
	case *wire.MonCommandReply:
		return strings.HasPrefix(m.Text, "permission denied")
	case *wire.AdminReply:
		return strings.HasPrefix(m.Error, "permission denied")
	case *wire.OSDReply:
		return m.Errno == uint32(syscall.EACCES)
	case *wire.Reply:
		return m.Errno == uint32(syscall.EACCES)
	}
	return m.WireType() == wire.TRefusal
}

func rawMonCommand(t *testing.T, line string) *wire.MonCommand {
	args, err := json.Marshal(strings.Fields(line))
	must(t, err)
	return &wire.MonCommand{Args: args}
}

// everyMessage is a message of each type that does no harm where it is accepted.
func (h *keyHolder) everyMessage(t *testing.T) (list []wire.Message) {
	samples := map[wire.Type]wire.Message{
		wire.TMonCommand:    rawMonCommand(t, "status"),
		wire.TOSDOp:         &wire.OSDOp{PG: wire.PGID{Pool: h.maps.FSMap().DataPool}, Object: wire.DataObject(0, 1, 0).Name},
		wire.TSessionOpen:   &wire.SessionOpen{Instance: h.self.Instance},
		wire.TSessionResume: &wire.SessionResume{Instance: h.self.Instance},
		wire.TReconnect:     &wire.Reconnect{Instance: h.self.Instance},
		wire.TOSDBoot:       &wire.OSDBoot{ID: wire.NoOSD},
	}
	for typ, empty := range wire.Types() {
		if samples[typ] == nil {
			samples[typ] = empty()
		}
		list = append(list, samples[typ])
	}
	// SessionOpen comes last, so that nothing ends the session and with it the connection.
	slices.SortFunc(list, func(a, b wire.Message) int { return int(b.WireType()) - int(a.WireType()) })
	return list
}

func TestRoles(t *testing.T) {
	c := harness.Up(t, harness.Secure())
	webKey := createKey(c, "web")
	web, reader := holdKey(t, webKey), holdKey(t, createKey(c, "reader", "--ro"))

	t.Run("commands", func(t *testing.T) {
		c.Must("status", "--conf", webKey)
		authRefused(t, c, "role admin", "fsck", "--conf", webKey)
		authRefused(t, c, `client key "web" may not`, "pool", "set", "data", "size", "1", "--conf", webKey)
		for _, line := range []string{"auth ls", "auth revoke admin", "blocklist add client.1/1", "osd out 0", "mon rm a", "status x", ""} {
			if !web.refusals(t, "mon", rawMonCommand(t, line))[0] {
				t.Errorf("a client key may run %q", line)
			}
		}
		log, err := os.ReadFile(filepath.Join(c.Dir, "log", "mon.a.log"))
		must(t, err)
		for _, words := range [][]string{{"auth create web", "admin", `result\W+ok`}, {"pool set data size 1", "web", "refused"}} {
			line := regexp.MustCompile(".*" + words[0] + ".*").Find(log)
			for _, want := range append(words, "audit", "127.0.0.1:") {
				if !regexp.MustCompile(want).Match(line) {
					t.Errorf("the audit line %q lacks %q", line, want)
				}
			}
		}
	})
	t.Run("posing", func(t *testing.T) {
		for daemon, addr := range web.addrs {
			poses := []wire.Instance{{Kind: wire.KindMon}, {Kind: wire.KindOSD}, {Kind: wire.KindMDS}}
			if daemon != "mon" {
				poses = append(poses, reader.self.Instance)
			}
			for _, pose := range poses {
				if _, err := msgr.DialCaller(t.Context(), web.net, addr, msgr.Peer{Instance: pose}, nil); !msgr.Refused(err) {
					t.Errorf("hello as %v at the %s: %v", pose, daemon, err)
				}
			}
		}
		tool := *web
		tool.self.Instance = wire.Instance{Kind: wire.KindTool, Nonce: reader.self.Instance.Nonce}
		if !web.refusals(t, "mds", &wire.SessionOpen{Instance: reader.self.Instance})[0] || !tool.refusals(t, "mds", &wire.SessionClose{})[0] {
			t.Error("a key reaches the session of another")
		}
	})
	t.Run("objects", func(t *testing.T) { checkObjectAccess(t, web, reader) })
	t.Run("messages", func(t *testing.T) {
		for _, role := range []wire.Role{wire.RoleClient, wire.RoleAdmin, wire.RoleDaemon} {
			h := holdKey(t, createKey(c, "any-"+role.String(), "--role", role.String()))
			list := h.everyMessage(t)
			for daemon := range h.addrs {
				for i, refused := range h.refusals(t, daemon, list...) {
					if typ := list[i].WireType(); refused == roleMaySend(t, role, daemon, typ) {
						t.Errorf("%v from a %v key at the %s: refused is %v", typ, role, daemon, refused)
					}
				}
			}
			h.refusals(t, "mds", &wire.SessionClose{})
		}
	})
}

func checkObjectAccess(t *testing.T, writer, reader *keyHolder) {
	fs := writer.maps.FSMap()
	data, meta := wire.DataObject(fs.DataPool, 7, 0), wire.DataObject(fs.MetaPool, wire.RootIno, 0)
	for _, h := range []*keyHolder{reader, writer} {
		o := objecter.New(objecter.Config{Net: h.net, Maps: h.maps, Self: h.self, Log: zerolog.Nop()})
		defer o.Close()
		do := func(obj wire.ObjectID, ops ...wire.ObjOp) syscall.Errno {
			res, err := o.Do(t.Context(), obj, ops, objecter.Options{})
			must(t, err) // the OSD has survived it
			return syscall.Errno(res.Errno)
		}
		edges := []uint64{0, 1, wire.MaxObjectBytes - 1, 1 << 63, 1<<64 - 1}
		for kind := range wire.ObjList + 2 {
			op := wire.OSDOp{PG: h.maps.OSDMap().PGOf(meta), Object: meta.Name, Ops: []wire.ObjOp{{Kind: kind}}}
			if !h.refusals(t, "osd", &op)[0] {
				t.Errorf("a client key may %v in the metadata pool", kind)
			}
			for i := range len(edges) * len(edges) {
				errno := do(data, wire.ObjOp{Kind: kind, Off: edges[i/len(edges)], Len: edges[i%len(edges)], Data: []byte{1}}, wire.ObjOp{Kind: wire.ObjRead, Len: edges[i%len(edges)]})
				if h == reader && kind.Mutates() && errno != syscall.EROFS && errno != syscall.EACCES {
					t.Errorf("%v with a read-only key: %v", kind, errno)
				}
			}
		}
		if errno := do(data, wire.ObjOp{Kind: wire.ObjRemove}); h == writer && errno != 0 {
			t.Errorf("remove: %v", errno)
		}
	}
	if !reader.refusals(t, "osd", &wire.SpaceRequest{Want: 1})[0] {
		t.Error("a read-only key may reserve space")
	}
}

// keyHolders numbers the instances.
var keyHolders atomic.Uint64
