package auth_test

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/shell/auth"
	"github.com/capstan-fs/capstan/internal/shell/conf"
	"github.com/capstan-fs/capstan/mon/server"
	"github.com/capstan-fs/capstan/monc"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

var (
	clusterID = wire.UUID{1}
	tool      = msgr.Peer{Instance: wire.Instance{Kind: wire.KindTool, Nonce: 1}}
	monAddrs  = []string{"mem:a", "mem:b", "mem:c"}
)

// quorum is three real monitors, each with a key, on a memory network and a fake clock.
type quorum struct {
	t       *testing.T
	wire    msgr.Network
	dir     string
	mons    []clustermap.MonInfo
	keys    map[string]string // by key name
	token   string
	running map[string]*server.Daemon
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("got error %v, want one with %q", err, text)
	}
}

func withQuorum(t *testing.T, test func(*testing.T, *quorum)) {
	synctest.Test(t, func(t *testing.T) {
		q := &quorum{t: t, wire: msgr.NewMemory(), dir: t.TempDir(), keys: map[string]string{}, running: map[string]*server.Daemon{}}
		seed, err := auth.NewSeed(clusterID)
		check(t, err)
		q.keys["admin"], err = seed.AddKey(wire.Identity{Name: "admin", Role: wire.RoleAdmin})
		check(t, err)
		for i, addr := range monAddrs {
			name := conf.MonName(i)
			q.mons = append(q.mons, clustermap.MonInfo{Name: name, Addr: addr, RaftAddr: addr + "-raft"})
			q.keys[name], err = seed.AddKey(wire.Identity{Name: name, Role: wire.RoleDaemon})
			check(t, err)
		}
		q.token, err = seed.AddToken(monAddrs[:1], time.Minute)
		check(t, err)
		check(t, seed.Save(q.dir))
		t.Cleanup(func() { q.stop("a", "b", "c"); time.Sleep(time.Minute) })
		q.start("a", "b", "c")
		test(t, q)
	})
}

func TestARestartedMonitorWithoutAQuorumGivesABackup(t *testing.T) {
	withQuorum(t, func(t *testing.T, q *quorum) {
		time.Sleep(time.Second)
		q.stop("a", "b", "c")
		q.launch("a")
		time.Sleep(5 * time.Second)
		index, state, err := q.running["a"].StateForBackup()
		check(t, err)
		if index == 0 || state.Keys == nil || len(state.Mon.Mons) != 3 || state.OSD.Epoch != 1 {
			t.Errorf("the backup has index %d and the state %+v", index, state)
		}
	})
}

func (q *quorum) ctx() context.Context {
	ctx, cancel := context.WithTimeout(q.t.Context(), time.Minute)
	q.t.Cleanup(cancel)
	return ctx
}

// launch starts monitors without waiting for a quorum.
func (q *quorum) launch(names ...string) {
	for _, name := range names {
		d, err := server.Start(q.ctx(), server.Config{Net: q.host(name), Dir: filepath.Join(q.dir, name), Name: name,
			Addr: "mem:" + name, Cluster: clusterID, Mons: q.mons, KeySeed: filepath.Join(q.dir, auth.SeedFile), Log: zerolog.Nop()})
		check(q.t, err)
		q.running[name] = d
	}
}

func (q *quorum) start(names ...string) {
	q.launch(names...)
	for _, d := range q.running {
		check(q.t, d.WaitQuorum(q.ctx()))
	}
}

func (q *quorum) stop(names ...string) {
	for _, name := range names {
		if d := q.running[name]; d != nil {
			synctest.Wait() // Raft never answers a proposal that races with its shutdown
			check(q.t, d.Close())
			delete(q.running, name)
		}
	}
}

// network is that of a new process with this key, or without one.
func (q *quorum) network(key string) msgr.Network {
	n, err := auth.ToolNetwork(q.wire, &conf.Config{MonAddrs: monAddrs, AuthKey: key}, zerolog.Nop())
	check(q.t, err)
	return n
}

// file returns the configuration file of a key, which it writes at first.
func (q *quorum) file(name string) *conf.Config {
	path := filepath.Join(q.dir, name+".conf")
	if _, err := os.Stat(path); err != nil {
		c := conf.Default()
		c.Cluster, c.MonAddrs, c.AuthKey = clusterID, monAddrs, q.keys[name]
		check(q.t, c.Save(path))
	}
	c, err := conf.Load(path)
	check(q.t, err)
	return c
}

// host is the network of a new process that has a key in a file.
func (q *quorum) host(name string) msgr.Network {
	n, err := auth.ToolNetwork(q.wire, q.file(name), zerolog.Nop())
	check(q.t, err)
	return n
}

func (q *quorum) dial(n msgr.Network) (*monc.Client, error) {
	return monc.Dial(q.ctx(), monc.Config{Net: n, Addrs: monAddrs, Self: tool, Log: zerolog.Nop()})
}

// connect reports whether the monitors admit a key.
func (q *quorum) connect(key string) error {
	c, err := q.dial(q.network(key))
	if err == nil {
		c.Close()
	}
	return err
}

func (q *quorum) as(name string) auth.Admin {
	return func(ctx context.Context, words ...string) (json.RawMessage, error) {
		c, err := q.dial(q.host(name))
		check(q.t, err)
		defer c.Close()
		args, err := json.Marshal(words)
		check(q.t, err)
		m, err := c.Call(ctx, &wire.MonCommand{Args: args})
		check(q.t, err)
		reply := m.(*wire.MonCommandReply)
		if reply.Errno != 0 {
			return nil, errors.New(reply.Text)
		}
		return reply.JSON, nil
	}
}

func (q *quorum) create(id wire.Identity) string {
	c, err := q.as("admin").Create(q.ctx(), id)
	check(q.t, err)
	q.keys[id.Name] = c.AuthKey + c.AuthDaemonKey
	return q.keys[id.Name]
}

// ends is a handler that reports how its connections end.
type ends chan error

func (ends) Frames(*msgr.Conn, []msgr.Frame)  {}
func (e ends) Closed(_ *msgr.Conn, err error) { e <- err }

// daemon serves at mem:daemon and follows the maps, as an OSD does.
type daemon struct {
	peers chan *wire.Identity
	ends  ends
	mons  *monc.Client
}

func (q *quorum) serve(key string) *daemon { return q.serveOn(q.network(key)) }

func (q *quorum) serveOn(n msgr.Network) *daemon {
	d := &daemon{peers: make(chan *wire.Identity, 10), ends: make(ends, 10)}
	l, err := n.Listen("mem:daemon")
	check(q.t, err)
	s := msgr.Serve(l, tool, func(c *msgr.Conn) msgr.Handler { d.peers <- c.Identity(); return d.ends }, zerolog.Nop())
	q.t.Cleanup(s.Close)
	d.mons, err = q.dial(n)
	check(q.t, err)
	q.t.Cleanup(d.mons.Close)
	return d
}

func (q *quorum) session(n msgr.Network, h msgr.Handler) error {
	s, err := msgr.DialSession(q.ctx(), n, "mem:daemon", tool, h, msgr.Options{})
	if err == nil {
		q.t.Cleanup(s.Close)
	}
	return err
}
