package server

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/base/agreedtime"
	"github.com/capstan-fs/capstan/internal/base/diskprobe"
	"github.com/capstan-fs/capstan/internal/base/eventlog"
	"github.com/capstan-fs/capstan/internal/shell/access"
	"github.com/capstan-fs/capstan/internal/shell/admin"
	"github.com/capstan-fs/capstan/internal/shell/auth"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

// Config of a monitor.
type Config struct {
	Net      msgr.Network
	Dir      string       // its own; must exist or be makeable
	Name     string       // "a"
	Addr     string       // where it listens for daemons and clients
	Listener net.Listener // instead of Addr
	RaftAddr string       // where it listens for other monitors; unused in a quorum of one
	Cluster  wire.UUID
	Instance wire.Instance        // zero: made of Cluster and Name
	Mons     []clustermap.MonInfo // the whole quorum, this one included; nil: a quorum of one

	// KnownAddrs are further addresses of monitors. One that was removed and added again needs them if
	// all of Mons have moved since, because it applies its own log only once a leader has admitted it.
	KnownAddrs []string

	// How a new cluster begins; ignored later. Zeros: 3, what is left of a majority, 8, 16.
	Size, MinSize    int
	MetaPGs, DataPGs uint32

	KeySeed      string        // file with the keyring of a new secure cluster
	CertLifetime time.Duration // of the certificates that it signs; zero: 30 days

	// AdmitServer, if set, judges the fingerprints of the secrets that encrypt a joining server.
	AdmitServer func(diskSecrets []string) error

	Settings    mon.Settings  // zero: mon.Defaults
	RaftTimeout time.Duration // heartbeat of a larger quorum; zero: 1 s
	Log         zerolog.Logger

	Admin *admin.Registry // commands that tools may run over the network; nil: none

	// LevelRaised, if set, is called when the store holds what older releases cannot read.
	LevelRaised func() error
	// RequireLevel is like LevelRaised, and gets the level that a program needs to read the store.
	RequireLevel func(wire.Level) error
}

func (c *Config) complete() error {
	if c.Name == "" || c.Cluster.IsZero() {
		return errors.New("a monitor needs a name and the cluster's uuid")
	}
	if c.Size == 0 {
		c.Size = 3
	}
	if c.MinSize == 0 {
		c.MinSize = c.Size/2 + c.Size%2
	}
	if c.MetaPGs == 0 {
		c.MetaPGs = 8
	}
	if c.DataPGs == 0 {
		c.DataPGs = 16
	}
	if c.Settings == (mon.Settings{}) {
		c.Settings = mon.Defaults()
	}
	if c.RaftTimeout == 0 {
		c.RaftTimeout = time.Second
	}
	if c.Instance.IsZero() {
		c.Instance = wire.Instance{Kind: wire.KindMon, Nonce: uint64(time.Now().UnixNano())}
	}
	return nil
}

func (c *Config) levelRaised(level wire.Level) (err error) {
	if c.RequireLevel != nil {
		err = c.RequireLevel(level)
	}
	if c.LevelRaised != nil && err == nil {
		err = c.LevelRaised()
	}
	return err
}

func (c *Config) self() clustermap.MonInfo {
	i := slices.IndexFunc(c.Mons, func(in clustermap.MonInfo) bool { return in.Name == c.Name })
	return c.Mons[i]
}

// Daemon is a running monitor.
type Daemon struct {
	cfg     Config
	addr    string
	log     zerolog.Logger
	fsm     *fsm
	keys    *auth.Authority
	has     bool   // the store held something when we started
	member  string // identity in the quorum; set before raft is
	parts   raftParts
	raft    atomic.Pointer[raft.Raft] // nil until begun
	made    atomic.Bool               // another monitor knows of the cluster
	joining atomic.Bool               // it does not vote yet

	begun     sync.WaitGroup // a begin that runs beside Start
	lastAdded addition       // under admitting
	admitting sync.Mutex     // one joiner at a time; before mu
	planning  sync.Mutex     // one drain at a time; never waited for
	self      msgr.Peer
	srv       *msgr.Server
	ctx       context.Context
	cancel    context.CancelFunc
	wg        sync.WaitGroup
	failed    chan error

	push   chan struct{} // the state changed
	verify chan struct{} // job is to be done
	lead   chan struct{} // closed and replaced when leadership comes or goes

	mu     sync.Mutex
	leader *mon.Leader // nil: not leading
	term   uint64      // of leader, counts its replacements
	conns  map[mon.ConnID]*conn
	lastID mon.ConnID
	queue  []proposal
	job    verifyJob
	queued chan struct{}
	flush  map[*conn]struct{} // written to during this step

	mapQueue     mapQueue
	transferring chan struct{} // a transfer of large maps has begun

	encoded   encodings
	encodedFS fsEncodings
	keyChange lastKeyChange
	reports   int // under way

	raftTerm  uint64 // in which leader took office
	clock     listeningClock
	fenceAges mon.FenceAges

	started time.Time
	agreed  agreedtime.Reference // by uptime

	voters      votersRecord
	offices     officeRecord
	past        lineageRecord
	judging     atomic.Bool                       // checkSuperseded is asking the other monitors
	stale       atomic.Bool                       // another monitor has exposed the store as an old image
	hasOSDs     atomic.Bool                       // see wire.MonStanding
	firstServed atomic.Pointer[clustermap.OSDMap] // when it first took office; nil until then

	events eventQueue
	moved  movedPeers

	disk  diskprobe.Probe
	unfit chan string // why the core wants another monitor to lead; unbuffered, since it repeats that
}

// Start starts a monitor and returns when it listens; ctx bounds only that. Whether it leads
// is another matter: see WaitLeader.
func Start(ctx context.Context, cfg Config) (*Daemon, error) {
	wrap := func(err error) error { return fmt.Errorf("mon.%s: %w", cfg.Name, err) }
	if err := cfg.complete(); err != nil {
		return nil, wrap(err)
	}
	if err := os.MkdirAll(cfg.Dir, 0o700); err != nil {
		return nil, wrap(err)
	}
	d := &Daemon{started: time.Now(), log: cfg.Log, fsm: newFSM(), failed: make(chan error, 1), unfit: make(chan string), transferring: make(chan struct{}, 1),
		push: make(chan struct{}, 1), verify: make(chan struct{}, 1), lead: make(chan struct{}), conns: map[mon.ConnID]*conn{}, queued: make(chan struct{}, 1), flush: map[*conn]struct{}{}}
	d.keys, cfg.Net = auth.NewAuthority(cfg.Net, auth.AuthorityConfig{Monitor: keyStore{d}, Cluster: cfg.Cluster, Dir: cfg.Dir, Seed: cfg.KeySeed, Lifetime: cfg.CertLifetime,
		AdmitServer: cfg.AdmitServer, Now: d.timeOfDay, Log: cfg.Log})
	l := cfg.Listener
	if l == nil {
		var err error
		if l, err = cfg.Net.Listen(cfg.Addr); err != nil {
			return nil, wrap(fmt.Errorf("listen on %s: %w", cfg.Addr, err))
		}
	}
	if cfg.Mons == nil {
		cfg.Mons = []clustermap.MonInfo{{Name: cfg.Name, Addr: l.Addr().String(), RaftAddr: cfg.RaftAddr}}
	} else if !slices.ContainsFunc(cfg.Mons, func(in clustermap.MonInfo) bool { return in.Name == cfg.Name }) {
		l.Close()
		return nil, wrap(errors.New("it is not in the list of monitors"))
	}
	d.cfg, d.addr = cfg, l.Addr().String()
	d.ctx, d.cancel = context.WithCancel(context.Background())
	d.fsm.changed = func() { poke(d.push) }
	d.fsm.fatal, d.fsm.raised = d.fatal, cfg.levelRaised
	fail := func(err error) (*Daemon, error) {
		l.Close()
		d.cancel()
		d.parts.close()
		return nil, wrap(err)
	}
	var err error
	if d.parts, d.has, err = openStore(&cfg, d.fatal); err != nil {
		return fail(err)
	}
	if err := d.readMember(); err != nil {
		return fail(err)
	}
	if err := d.offices.load(cfg.Dir); err != nil {
		d.log.Warn().Err(err).Msg("beginning a new list of the terms of office")
	}
	if err := d.loadLineage(); err != nil {
		d.log.Warn().Err(err).Msg("taking the lineage from the log alone")
	}
	guard := access.NewGuard(wire.KindMon, cfg.Log)
	guard.OnCommand, d.events.added = d.logCommand, make(chan struct{}, 1)
	d.self = msgr.Peer{Instance: cfg.Instance, Addr: d.addr, Cluster: cfg.Cluster}
	d.srv = msgr.ServeWith(l, d.self, cfg.Admin.Accept(d.accept), msgr.Options{Log: cfg.Log, Screen: guard.Screen, Relay: d.dialLeaderFor})
	if !d.has && len(cfg.Mons) > 1 { // has to ask the others first, who may start after us
		d.begun.Go(func() {
			if err := d.begin(); err != nil && d.ctx.Err() == nil {
				d.fatal(err)
			}
		})
		return d, nil
	}
	if err := d.begin(); err != nil {
		d.srv.Close()
		return fail(err)
	}
	if s := d.fsm.now(); s.OSD.Epoch != 0 && s.OSD.Cluster != cfg.Cluster {
		d.Close()
		return nil, wrap(fmt.Errorf("%s belongs to cluster %v, not to %v", cfg.Dir, s.OSD.Cluster, cfg.Cluster))
	}
	return d, nil
}

func poke(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Addr is where daemons and clients find it.
func (d *Daemon) Addr() string { return d.addr }

// Failed gives an error when the monitor cannot go on.
func (d *Daemon) Failed() <-chan error { return d.failed }

func (d *Daemon) fatal(err error) {
	d.log.Error().Err(err).Msg("monitor cannot go on")
	select {
	case d.failed <- fmt.Errorf("mon.%s: %w", d.cfg.Name, err):
	default:
	}
}

// Leading reports whether it is the leader and serves.
func (d *Daemon) Leading() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.leader != nil
}

// WaitLeader waits until it leads and serves.
func (d *Daemon) WaitLeader(ctx context.Context) error {
	for {
		d.mu.Lock()
		leading, c := d.leader != nil, d.lead
		d.mu.Unlock()
		if leading {
			return nil
		}
		select {
		case <-c:
		case <-ctx.Done():
			return fmt.Errorf("mon.%s: does not lead: %w", d.cfg.Name, ctx.Err())
		}
	}
}

// State is the newest that this monitor has applied.
func (d *Daemon) State() mon.State { return d.fsm.now() }

// Close stops the monitor; what was committed is on disk.
func (d *Daemon) Close() error {
	d.cancel()
	d.srv.Close()
	d.begun.Wait() // it may be about to start raft
	err := d.parts.close()
	d.wg.Wait()
	if err != nil {
		return fmt.Errorf("mon.%s: %w", d.cfg.Name, err)
	}
	return nil
}

// watchLeadership starts and ends the leader's part.
func (d *Daemon) watchLeadership() {
	for {
		select {
		case <-d.ctx.Done():
			return
		case leads := <-d.raft.Load().LeaderCh():
			if !leads {
				d.resign()
			} else if err := d.takeOffice(); err != nil && d.ctx.Err() == nil {
				d.log.Warn().Err(err).Msg("elected, but could not take office")
			}
		}
	}
}

// takeOffice applies all that earlier leaders committed, makes the cluster if there is none,
// and begins to serve.
func (d *Daemon) takeOffice() error {
	if d.Leading() {
		d.resign() // the loss in between was not heard of
	}
	r := d.raft.Load()
	raftTerm, elected := r.CurrentTerm(), time.Now()
	if err := d.await(r.Barrier(0)); err != nil {
		return err
	}
	fresh := false
	s := d.fsm.now()
	if s.OSD.Epoch == 0 {
		b := &mon.Bootstrap{Cluster: d.cfg.Cluster, Size: d.cfg.Size, MinSize: d.cfg.MinSize, MetaPGs: d.cfg.MetaPGs, DataPGs: d.cfg.DataPGs, Mons: d.cfg.Mons, Adaptive: true, Level4: true, AutoRanks: true, Level7: true}
		if err := d.commit(b); err != nil {
			return err
		}
		fresh = true
	}
	if s := d.fsm.now(); s.OSD.Cluster != d.cfg.Cluster {
		err := fmt.Errorf("%s belongs to cluster %v, not to %v", d.cfg.Dir, s.OSD.Cluster, d.cfg.Cluster)
		d.fatal(err)
		return err
	}
	if err := d.askBeforeServing(); err != nil {
		return err
	}
	if err := errors.Join(d.noteVoters(), d.noteOffice(raftTerm)); err != nil { // watchVoters repeats it, and a full disk must not cost the lead
		d.log.Warn().Err(err).Msg("taking office all the same")
	}
	if err := d.setAddress(d.info()); err != nil {
		return err
	}
	if err := d.leadKeys(); err != nil {
		return err
	}
	d.mu.Lock()
	now, settings := d.now(), d.cfg.Settings
	d.mu.Unlock()
	leader := mon.NewLeader(settings, now, d.fsm.now(), fresh) // it indexes all PGs
	leader.SetAddr(d.info().Addr)
	leader.SetLeadership(clustermap.Leadership{ID: rand.Uint64(), Began: elected.Unix()})
	d.mu.Lock()
	if d.stale.Load() {
		d.mu.Unlock()
		return errStale
	}
	d.firstServed.CompareAndSwap(nil, d.fsm.now().OSD)
	d.term++
	d.raftTerm, d.leader = raftTerm, leader
	leader.SetFenceAges(&d.fenceAges)
	leader.Tune(d.cfg.Settings) // they may have changed meanwhile
	close(d.lead)
	d.lead = make(chan struct{})
	d.mu.Unlock()
	d.log.Info().Uint64("osd_epoch", uint64(d.fsm.now().OSD.Epoch)).Msg("leading")
	d.logEvent(elected, eventlog.Mon, eventlog.Info, "mon."+d.cfg.Name, fmt.Sprintf("elected as the leader (term %d)", raftTerm))
	poke(d.push)
	return nil
}

// commit proposes a change and waits for it. While the core leads, the change takes the way of the
// core's own, so that the core sees the new state, in Raft's order.
func (d *Daemon) commit(c mon.Change) error {
	done := make(chan error, 1)
	d.mu.Lock()
	leading := d.leader != nil
	if leading {
		d.queue = append(d.queue, proposal{term: d.term, Proposal: mon.Proposal{Change: c}, done: done})
	}
	d.mu.Unlock()
	if leading {
		poke(d.queued)
		select {
		case err := <-done:
			return err
		case <-d.ctx.Done():
			return raft.ErrRaftShutdown
		}
	}
	f := d.propose(c)
	if err := d.await(f); err != nil {
		return err
	}
	return f.Response().(applied).err
}

// resign forgets the leader's memory and sends everybody away.
func (d *Daemon) resign() {
	d.mu.Lock()
	was := d.leader != nil
	for _, p := range d.queue {
		if p.done != nil {
			p.done <- raft.ErrNotLeader
		}
	}
	d.leader, d.queue = nil, nil
	d.term++
	clear(d.flush)
	d.mapQueue = mapQueue{}
	conns := d.conns
	d.conns = map[mon.ConnID]*conn{}
	addr := d.leaderAddr()
	d.mu.Unlock()
	for _, c := range conns {
		_ = c.c.SendNow(0, &wire.MonNotLeader{Leader: addr})
	}
	if was {
		d.log.Info().Str("leader", addr).Msg("not leading any more")
	}
}

// leaderAddr is where the leader serves, as far as is known here.
func (d *Daemon) leaderAddr() string {
	name := d.Leader()
	if name == d.cfg.Name {
		return ""
	}
	if in, ok := d.fsm.now().Mon.ByName(name); ok {
		return in.Addr
	}
	for _, in := range d.cfg.Mons {
		if in.Name == name {
			return in.Addr
		}
	}
	return ""
}

func (d *Daemon) now() int64 { return d.clock.at(time.Now()) }
