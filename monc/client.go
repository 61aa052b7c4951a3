package monc

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/shell/auth/keyring"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

// Times of the connection's upkeep.
const (
	dialTimeout = time.Second // of a host that is gone no packet says so
	pingEvery   = time.Second // asks again for maps: a sign of life for both sides
	silentPings = 3           // unanswered ones after which the monitor is given up
	backoffMin  = 10 * time.Millisecond
	backoffMax  = 500 * time.Millisecond
)

// ErrNoLeader: a monitor answers, and knows of none that leads: too few of them are there.
var ErrNoLeader = errors.New("no monitor leads")

// ErrClosed ends calls of a closed client.
var ErrClosed = errors.New("monc: closed")

// Config of a Client.
type Config struct {
	Net   msgr.Network
	Addrs []string  // monitors, for the first contact
	Self  msgr.Peer // its Cluster may be zero
	Log   zerolog.Logger

	// OnMonMap, if set, is called with each MonMap received, on the connection's reader.
	OnMonMap func(*clustermap.MonMap)

	// Growth, if set, lets a new client pass over a monitor that has returned from an old image.
	Growth GrowthStore

	// Patience, if set, ends Dial with context.DeadlineExceeded or the last error. It begins anew for as
	// long as a leader is sending the first maps, or says that they wait for their turn.
	Patience time.Duration

	// OnlyCalls spares a short-lived client the OSDMap and the FSMap, which both stay at epoch 0.
	OnlyCalls bool
}

// Client is safe for use by any number of goroutines.
type Client struct {
	cfg    Config
	ctx    context.Context
	cancel context.CancelFunc
	done   chan struct{}

	osd atomic.Pointer[clustermap.OSDMap]
	fs  atomic.Pointer[clustermap.FSMap]
	mon atomic.Pointer[clustermap.MonMap]

	maps     mapState
	auth     authWatch
	growth   growthWatch
	settings settingsState
	rates    atomic.Pointer[wire.RateLimits]

	mu         sync.Mutex
	conn       *msgr.Conn
	leader     route // where the last redirect or search pointed; used once
	next       int   // address to try
	lastErr    error
	leaderless bool  // the last monitor that answered knew of no leader
	passedOver error // names the last stale monitor
	tid        uint64
	pending    map[uint64]*call

	mismatch chan error    // ends Dial
	coming   chan struct{} // tells Dial that the first maps are on their way
}

type call struct {
	m      wire.Message
	done   chan wire.Message // one reply
	failed chan error        // the monitor cannot read m, or we cannot read its answer
}

// Dial connects and waits for the first maps; ctx bounds only that. The client then lives
// until Close.
func Dial(ctx context.Context, cfg Config) (*Client, error) {
	if len(cfg.Addrs) == 0 {
		return nil, errors.New("monc: no monitor addresses")
	}
	c := &Client{cfg: cfg, done: make(chan struct{}), pending: map[uint64]*call{}, mismatch: make(chan error, 1), coming: make(chan struct{}, 1)}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	c.maps.init()
	c.growth.init(cfg.Growth)
	c.auth.failed = make(chan error, 1)
	go c.run()
	if err := c.awaitMaps(ctx); err != nil {
		return nil, err
	}
	return c, nil
}

// awaitMaps waits for the first maps. It closes the client if they do not come.
func (c *Client) awaitMaps(ctx context.Context) error {
	for {
		var tired <-chan time.Time
		if c.cfg.Patience > 0 {
			tired = time.After(c.cfg.Patience)
		}
		select {
		case <-c.maps.first:
			return nil
		case <-c.coming:
		case err := <-c.mismatch:
			c.Close()
			return err
		case err := <-c.auth.failed:
			c.Close()
			return err
		case <-tired:
			return c.giveUp(context.DeadlineExceeded)
		case <-ctx.Done():
			return c.giveUp(ctx.Err())
		}
	}
}

// giveUp closes a client that has got no maps, and says why. It blames cause if it knows no better.
func (c *Client) giveUp(cause error) error {
	c.Close()
	c.mu.Lock()
	err := c.lastErr
	if c.leaderless {
		err = ErrNoLeader
	} else if c.passedOver != nil {
		err = c.passedOver
	}
	c.mu.Unlock()
	if err == nil || errors.Is(err, context.Canceled) { // Close has cancelled the last dial
		err = cause
	}
	return fmt.Errorf("monc: no monitor of %v answers: %w", c.cfg.Addrs, err)
}

// OSDMap is the newest one known; epoch 0 before the cluster is made.
func (c *Client) OSDMap() *clustermap.OSDMap { return c.osd.Load() }

// FSMap is the newest one known.
func (c *Client) FSMap() *clustermap.FSMap { return c.fs.Load() }

// MonMap is the newest one known.
func (c *Client) MonMap() *clustermap.MonMap { return c.mon.Load() }

// RateLimits returns those that can apply to this client's key. It may be nil.
func (c *Client) RateLimits() *wire.RateLimits { return c.rates.Load() }

// Call sends m to the leading monitor until somebody answers, however long that takes; ctx
// and Close end it. The reply's own Errno is the caller's to read.
func (c *Client) Call(ctx context.Context, m wire.Message) (wire.Message, error) {
	cl := &call{m: m, done: make(chan wire.Message, 1), failed: make(chan error, 1)}
	c.mu.Lock()
	c.tid++
	tid := c.tid
	c.pending[tid] = cl
	conn := c.conn
	c.mu.Unlock()
	if conn != nil {
		cl.failOnMismatch(conn.SendNow(tid, m)) // a broken connection: sent again on the next one
	}
	defer func() {
		c.mu.Lock()
		delete(c.pending, tid)
		c.mu.Unlock()
	}()
	select {
	case r := <-cl.done:
		return r, nil
	case err := <-cl.failed:
		return nil, fmt.Errorf("monc: %w", err)
	case <-ctx.Done():
		return nil, fmt.Errorf("monc: call %v: %w", m.WireType(), ctx.Err())
	case <-c.ctx.Done():
		return nil, fmt.Errorf("monc: call %v: %w", m.WireType(), ErrClosed)
	}
}

// Send gives m to the present connection, if there is one: for reports that are repeated anyway.
func (c *Client) Send(m wire.Message) {
	c.mu.Lock()
	conn := c.conn
	c.mu.Unlock()
	if conn != nil {
		_ = conn.SendNow(0, m)
	}
}

// Close ends the client; calls in progress fail with ErrClosed. It does not wait for a map
// callback that is running.
func (c *Client) Close() {
	c.cancel()
	c.mu.Lock()
	conn := c.conn
	c.mu.Unlock()
	if conn != nil {
		conn.Close()
	}
	<-c.done
}

// run keeps one connection up.
func (c *Client) run() {
	defer close(c.done)
	backoff := backoffMin
	for c.ctx.Err() == nil {
		to := c.target()
		served, err := c.serve(to)
		c.reportMismatch(to.addr, err)
		c.mu.Lock()
		c.conn = nil
		redirected := c.leader != route{}
		if err != nil {
			c.lastErr = err
		}
		c.mu.Unlock()
		if served {
			backoff = backoffMin
		}
		if c.ctx.Err() != nil {
			return
		}
		if err != nil {
			c.cfg.Log.Debug().Err(err).Stringer("mon", to).Msg("monitor connection ended")
		}
		if !redirected && !served && c.mayRelay() && unreachable(err) {
			if r := c.seek(c.ctx, around(to.addr)); r != (route{}) {
				c.redirect(r)
				redirected = true
			}
		}
		if redirected && backoff == backoffMin {
			backoff *= 2
			continue
		}
		select {
		case <-time.After(backoff):
		case <-c.ctx.Done():
		}
		backoff = min(backoff*2, backoffMax)
	}
}

// unreachable reports whether a connection has ended without an answer from the monitor.
func unreachable(err error) bool {
	return !errors.Is(err, msgr.ErrClosed) && !msgr.Refused(err) && !msgr.AuthFailed(err)
}

// redirect sets the route of the next connection.
func (c *Client) redirect(r route) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.leader = r
}

// target is the leader somebody named, or the next monitor in turn: those of the newest
// MonMap besides the configured ones.
func (c *Client) target() route {
	c.mu.Lock()
	defer c.mu.Unlock()
	if a := c.leader; a != (route{}) {
		c.leader = route{}
		return a
	}
	addrs := c.addrs()
	a := addrs[c.next%len(addrs)]
	c.next++
	return route{addr: a}
}

func (c *Client) addrs() []string {
	addrs := c.cfg.Addrs
	if m := c.mon.Load(); m != nil {
		for _, in := range m.Mons {
			addrs = appendNew(addrs, in.Addr)
		}
	}
	return addrs
}

func appendNew(addrs []string, a string) []string {
	for _, b := range addrs {
		if a == b || a == "" {
			return addrs
		}
	}
	return append(addrs[:len(addrs):len(addrs)], a)
}

// serve dials and stays until the connection ends. served: it led at least once.
func (c *Client) serve(to route) (served bool, err error) {
	ctx, cancel := context.WithTimeout(c.ctx, to.timeout())
	defer cancel()
	h := &handler{c: c, closed: make(chan struct{})}
	conn, err := msgr.Dial(ctx, c.network(to), to.addr, c.cfg.Self, h)
	c.auth.dialled(err, len(c.cfg.Addrs))
	if err != nil {
		return false, fmt.Errorf("monc: %s: %w", to, err)
	}
	defer conn.Close()
	life := newPulse(conn)
	if c.growth.mayHaveForked() && !c.cfg.OnlyCalls {
		_ = conn.SendNow(0, &wire.MonSubscribe{}) // asks for whole maps; a failure closes the connection
	} else {
		c.subscribe(conn)
	}
	c.mu.Lock()
	c.conn = conn
	for tid, cl := range c.pending { // order does not matter: each has its own caller waiting
		cl.failOnMismatch(conn.Send(tid, cl.m))
	}
	c.mu.Unlock()
	conn.Flush()
	if c.ctx.Err() != nil { // Close may have looked for the connection before it was there
		return false, ErrClosed
	}
	ping := time.NewTicker(pingEvery)
	defer ping.Stop()
	seeking, stopSeeking := context.WithCancel(c.ctx)
	defer stopSeeking()
	var doubt <-chan time.Time
	var found chan route // not nil while a search runs
	begin := func(s search) {
		if found == nil {
			found = make(chan route, 1)
			go func(found chan<- route) { found <- c.seek(seeking, s) }(found)
		}
	}
	var tryDirect <-chan time.Time
	if to.relayed {
		c.cfg.Log.Info().Str("leader", conn.Peer().Addr).Str("through", to.addr).Msg("reaching the leading monitor through another")
		tryDirect = time.Tick(directEvery)
	}
	for {
		select {
		case <-doubt:
			if life.silent() {
				begin(c.whileSilent(to, life))
			}
		case <-tryDirect:
			begin(direct())
		case leader := <-found:
			if found = nil; leader != (route{}) {
				c.redirect(leader)
				return h.led.Load(), fmt.Errorf("monc: left %s for %s", to, leader)
			}
		case <-h.closed:
			return h.led.Load(), h.err
		case <-c.ctx.Done():
			return true, ErrClosed
		case <-ping.C:
			if err := c.ping(h, life); err != nil {
				return h.led.Load(), fmt.Errorf("monc: %s: %w", to, err)
			}
			doubt = time.After(doubtAfter)
		}
	}
}

var errSilent = errors.New("silent")

// ping asks the monitor for a sign of life, unless it has been silent for too long.
func (c *Client) ping(h *handler, life *pulse) error {
	answered, busy := !life.silent(), h.busy.Load()
	if !busy && !life.ping() { // a busy reader reads no answers
		return errSilent
	}
	if h.led.Load() && !busy {
		c.subscribe(life.conn)
		return nil
	}
	// Maps are still to come, or are being decoded. Epoch 0 would ask for another copy.
	_ = life.conn.SendNow(0, askForNoMaps()) // a failure closes the connection
	if answered && !h.led.Load() {
		select {
		case c.coming <- struct{}{}:
		default:
		}
	}
	return nil
}

func (c *Client) subscribe(conn *msgr.Conn) { _ = conn.SendNow(0, c.subscription()) }

func (c *Client) subscription() *wire.MonSubscribe {
	if c.cfg.OnlyCalls {
		return askForNoMaps()
	}
	m := &wire.MonSubscribe{}
	if o := c.OSDMap(); o != nil {
		m.OSDEpoch, m.MadeBy = o.Epoch, o.Seen().MadeBy
	}
	if f := c.FSMap(); f != nil {
		m.FSEpoch = f.Epoch
	}
	return m
}

// handler is the receiving side of one connection.
type handler struct {
	c      *Client
	led    atomic.Bool
	busy   atomic.Bool // Frames is running
	err    error
	closed chan struct{}
	keys   *keyring.Roster // the last on this connection
	unfit  bool            // nothing that this monitor says counts
}

// Frames takes in maps and replies.
func (h *handler) Frames(conn *msgr.Conn, batch []msgr.Frame) {
	if h.unfit {
		return
	}
	h.busy.Store(true)
	defer h.busy.Store(false)
	for i := range batch {
		switch m := batch[i].Msg.(type) {
		case *wire.MonMaps:
			if h.unfit = !h.c.accepts(conn.Peer().Addr, m); h.unfit {
				conn.Close()
				return
			}
			if m.Queued {
				continue
			}
			keys, err := h.takeKeys(m)
			if err != nil { // a new connection begins with a whole map
				h.c.cfg.Log.Warn().Err(err).Msg("the monitor's list of keys is unusable")
				conn.Close()
				return
			}
			if first := !h.led.Swap(true); first || m.Rates != nil {
				h.c.rates.Store(m.Rates)
			}
			h.c.settings.take(m.Settings) // before the first maps end Dial
			if err := h.c.takeMaps(m); err != nil {
				h.c.cfg.Log.Warn().Err(err).Msg("maps from monitor are unusable, asking for whole ones")
				_ = conn.Send(0, &wire.MonSubscribe{})
			}
			if o, ok := h.c.cfg.Net.(mapObserver); ok { // also when the other maps are unusable: keys are sent once
				o.ObserveMaps(keys, h.c.mon.Load())
			}
		case *wire.MonNotLeader:
			h.c.mu.Lock()
			if m.Leader != conn.Peer().Addr {
				h.c.leader = route{addr: m.Leader}
			}
			h.c.leaderless = m.Leader == ""
			h.c.mu.Unlock()
			conn.Close() // what is pending goes to the leader
			return
		default:
			h.c.mu.Lock()
			cl := h.c.pending[batch[i].Tid]
			delete(h.c.pending, batch[i].Tid)
			h.c.mu.Unlock()
			if cl != nil {
				cl.done <- batch[i].Msg
			}
		}
	}
}

// Closed ends serve.
func (h *handler) Closed(_ *msgr.Conn, err error) {
	h.err = err
	close(h.closed)
}
