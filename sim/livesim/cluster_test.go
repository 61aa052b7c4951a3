package livesim

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/base/boottime"
	"github.com/capstan-fs/capstan/internal/base/invariant"
	"github.com/capstan-fs/capstan/internal/base/wrong"
	"github.com/capstan-fs/capstan/mds"
	mdsserver "github.com/capstan-fs/capstan/mds/server"
	monserver "github.com/capstan-fs/capstan/mon/server"
	"github.com/capstan-fs/capstan/monc"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/osd"
	osdserver "github.com/capstan-fs/capstan/osd/server"
	"github.com/capstan-fs/capstan/wire"
)

func TestMain(m *testing.M) {
	boottime.UseGoClock()
	invariant.Enable()
	os.Exit(m.Run())
}

var (
	clusterID = wire.UUID{23}
	monAddrs  = []string{"mem:mon.a/mon"}
	daemons   = []string{"mon.a", "osd.0", "osd.1", "osd.2", "mds.a", "mds.b"} // each is a host
)

// cluster is daemons on fixed ports, and their clients.
type cluster struct {
	*testing.T
	net   *network
	dir   string // of the monitor
	disks [3]*osd.MemStore
	full  atomic.Bool // the disks say that they have no room
	bugs  wrong.Set   // of the clients
	admin *monc.Client

	configureMDS func(*mdsserver.Config)
	configure    func(*client.Config) // of further clients; may be nil

	mu      sync.Mutex
	running map[string]func() // ends the daemon
	clients []*user
}

// simulate runs a test against a new cluster in a bubble of virtual time.
func simulate(t *testing.T, test func(*cluster)) { simulateWith(t, 0, test) }

// simulateWith does so with seeded bugs in the ranks.
func simulateWith(t *testing.T, bugs mds.Fault, test func(*cluster)) {
	simulateConfigured(t, func(cfg *mdsserver.Config) { cfg.Faults = bugs }, test)
}

// simulateConfigured does so with other settings of the metadata daemons.
func simulateConfigured(t *testing.T, configureMDS func(*mdsserver.Config), test func(*cluster)) {
	dir, err := os.MkdirTemp("/dev/shm", "livesim") // where fsync takes no time
	if err != nil {
		dir = t.TempDir()
	}
	defer func() {
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	}()
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{T: t, net: newNetwork(), dir: dir, configureMDS: configureMDS, running: map[string]func(){}}
		defer c.shutDown()
		for _, name := range daemons {
			c.start(name)
		}
		c.admin = c.dialMonitors("admin")
		defer c.admin.Close()
		test(c)
	})
}

func (c *cluster) shutDown() {
	for _, u := range c.clients {
		u.kill()
	}
	for _, name := range daemons {
		c.kill(name)
	}
	time.Sleep(time.Minute) // a bubble must outlast the goroutines that timers start
}

func (c *cluster) must(err error) {
	c.Helper()
	if err != nil {
		c.Fatal(err)
	}
}

// log prints from the level CAPSTAN_LOG on. It fails the test if a rank refuses the data of a live session.
func (c *cluster) log(host string) zerolog.Logger {
	log := zerolog.New(io.Discard).Level(zerolog.WarnLevel)
	if level, err := zerolog.ParseLevel(os.Getenv("CAPSTAN_LOG")); err == nil && level != zerolog.NoLevel {
		log = zerolog.New(os.Stderr).Level(min(level, zerolog.WarnLevel))
	}
	watch := zerolog.HookFunc(func(e *zerolog.Event, level zerolog.Level, text string) {
		e.Str("at", time.Now().Format("04:05.000"))
		if level >= zerolog.WarnLevel && strings.Contains(text, "refused a flush") {
			c.Errorf("%s: %s", host, text)
		}
	})
	return log.Hook(watch).With().Str("host", host).Logger()
}

func (c *cluster) dialMonitors(host string) *monc.Client {
	self := msgr.Peer{Instance: wire.Instance{Kind: wire.KindClient, Nonce: uint64(len(c.clients) + 1)}, Cluster: clusterID}
	mons, err := monc.Dial(c.Context(), monc.Config{Net: plug{c.net, host}, Addrs: monAddrs, Self: self, Log: c.log(host)})
	c.must(err)
	return mons
}

// start starts a daemon that is not running.
func (c *cluster) start(name string) {
	c.net.setDown(name, false)
	stop, err := c.launch(name)
	if err != nil {
		c.Errorf("start %s: %v", name, err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.running[name] = stop
}

func (c *cluster) launch(name string) (stop func(), err error) {
	kind, id, _ := strings.Cut(name, ".")
	net, addr, dir := plug{c.net, name}, fmt.Sprintf("mem:%s/%s", name, kind), filepath.Join(c.dir, name)
	reporting := func(stop func() error) func() {
		return func() {
			if err := stop(); err != nil {
				c.Errorf("stop %s: %v", name, err)
			}
		}
	}
	switch kind {
	case "mon":
		d, err := monserver.Start(c.Context(), monserver.Config{Net: net, Dir: dir, Name: id, Addr: addr,
			Cluster: clusterID, MetaPGs: 2, DataPGs: 4, Log: c.log(name)})
		if err != nil {
			return nil, err
		}
		return reporting(d.Close), nil
	case "osd":
		n := id[0] - '0'
		if c.disks[n] == nil {
			c.disks[n] = osd.NewMemStore(wire.UUID{n + 1})
		} else {
			c.disks[n] = c.disks[n].Crash(func(wire.PGID, int) int { return 0 })
		}
		d, err := osdserver.Start(c.Context(), osdserver.Config{Net: net, Opened: newDisk(c.disks[n], &c.full), ID: wire.OSDID(n),
			Listen: addr, MonAddrs: monAddrs, Cluster: clusterID, Log: c.log(name)})
		if err != nil {
			return nil, err
		}
		return reporting(d.Kill), nil
	}
	cfg := mdsserver.Config{Net: net, Name: id, Listen: addr, MonAddrs: monAddrs, Cluster: clusterID,
		InlineMax: inlineMax, Log: c.log(name)}
	c.configureMDS(&cfg)
	return c.superviseMDS(cfg)
}

// disk commits after a moment, as a real one does.
type disk struct {
	*osd.MemStore
	full            *atomic.Bool
	pending, closed chan struct{}
}

func newDisk(store *osd.MemStore, full *atomic.Bool) disk {
	d := disk{store, full, make(chan struct{}, 1), make(chan struct{})}
	go func() {
		defer close(d.closed)
		for range d.pending {
			time.Sleep(500 * time.Microsecond)
			d.Commit(-1)
		}
	}()
	return d
}

func (d disk) Submit(t *osd.Txn, done func(error)) {
	d.MemStore.Submit(t, done)
	select {
	case d.pending <- struct{}{}:
	default:
	}
}

func (d disk) Space() (total, used uint64) {
	total, used = d.MemStore.Space()
	if d.full.Load() {
		used = total / 100 * 97
	}
	return total, used
}

func (d disk) Close() error {
	close(d.pending)
	<-d.closed
	return d.MemStore.Close()
}

const inlineMax = 4096

// superviseMDS starts a daemon again whenever it has been replaced, as `capstan mds` does.
func (c *cluster) superviseMDS(cfg mdsserver.Config) (stop func(), err error) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		for ctx.Err() == nil {
			d, err := mdsserver.Start(ctx, cfg)
			if err != nil {
				if ctx.Err() == nil {
					c.Errorf("start mds.%s: %v", cfg.Name, err)
				}
				return
			}
			select {
			case err := <-d.Failed():
				cfg.Log.Info().Err(err).Msg("the daemon starts again")
			case <-ctx.Done():
			}
			d.Kill()
		}
	}()
	return func() { cancel(); <-done }, nil
}

// kill ends a daemon before it can send anything more.
func (c *cluster) kill(name string) {
	c.net.setDown(name, true)
	c.mu.Lock()
	stop := c.running[name]
	delete(c.running, name)
	c.mu.Unlock()
	if stop != nil {
		stop()
	}
}

// activeMDS waits for rank 0 and returns its daemon.
func (c *cluster) activeMDS() string { return c.holderOf(0) }

// holderOf waits until a rank is active, and returns its daemon.
func (c *cluster) holderOf(n wire.Rank) string {
	for deadline := time.Now().Add(patience); time.Now().Before(deadline); time.Sleep(100 * time.Millisecond) {
		if rank := c.admin.FSMap().Ranks[n]; rank.State == clustermap.RankActive {
			return "mds." + rank.Daemon.Name
		}
	}
	c.Fatalf("rank %d is not active", n)
	return ""
}

// command returns the JSON of the monitor's reply.
func (c *cluster) command(words ...string) []byte {
	c.Helper()
	args, err := json.Marshal(words)
	c.must(err)
	reply, err := c.admin.Call(c.Context(), &wire.MonCommand{Args: args})
	c.must(err)
	r, ok := reply.(*wire.MonCommandReply)
	if !ok || r.Errno != 0 {
		c.Fatalf("%v: %+v", words, reply)
	}
	return r.JSON
}
