package objecter

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

// SpaceState says whether a write may be accepted.
type SpaceState uint8

// Results of Space.
const (
	// SpaceGranted: every member of the PG has reserved room for the write.
	SpaceGranted SpaceState = iota
	// SpacePending: a grant was requested. Wait and ask again.
	SpacePending
	// SpaceShort: nothing more is granted before the accepted writes are stored. Send them, wait
	// and ask again.
	SpaceShort
	// SpaceFull: a member has no room.
	SpaceFull
	// SpaceUnknown: a member does not answer or does not grant space. Only the write itself can tell.
	SpaceUnknown
)

// Claim is the granted space that accepted writes to one object hold. The zero value is empty.
type Claim struct {
	accounts []*osdAccount
	bytes    uint64
}

// Bytes is the size of the claim.
func (c *Claim) Bytes() uint64 { return c.bytes }

// Split moves n bytes of c, or all if it has fewer, into a new claim.
func (c *Claim) Split(n uint64) Claim {
	n = min(n, c.bytes)
	c.bytes -= n
	return Claim{c.accounts, n}
}

// grants is the objecter's side of space reservations. A write takes only the locks of its accounts.
type grants struct {
	members atomic.Pointer[pgAccounts]    // nil: the objecter has ended
	changed atomic.Pointer[chan struct{}] // closed and replaced by wake
	kick    chan struct{}

	mu       sync.Mutex
	accounts map[wire.OSDID]*osdAccount
}

type osdAccount struct {
	id wire.OSDID
	mu sync.Mutex // taken after Objecter.mu
	account
}

// pgAccounts caches the accounts of each PG under one map.
type pgAccounts struct {
	m    *clustermap.OSDMap
	byPG sync.Map // wire.PGID to []*osdAccount
}

func (g *grants) init(m *clustermap.OSDMap) {
	g.accounts, g.kick = map[wire.OSDID]*osdAccount{}, make(chan struct{}, 1)
	g.members.Store(&pgAccounts{m: m})
	g.changed.Store(new(make(chan struct{})))
}

// follow and stop are called with Objecter.mu held.
func (g *grants) follow(m *clustermap.OSDMap) {
	if g.members.Load() != nil {
		g.members.Store(&pgAccounts{m: m})
	}
}

func (g *grants) stop() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.members.Store(nil)
	g.wake()
}

func (g *grants) all() []*osdAccount {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.Collect(maps.Values(g.accounts))
}

func (g *grants) wake() { close(*g.changed.Swap(new(make(chan struct{})))) }

func (g *grants) renewSoon() {
	select {
	case g.kick <- struct{}{}:
	default:
	}
}

// Space reports whether n bytes may be written to obj, and requests grants of want bytes as needed.
// With SpacePending and SpaceShort it returns a channel to wait for. It does not block.
func (o *Objecter) Space(obj wire.ObjectID, n, want uint64) (SpaceState, <-chan struct{}) {
	g, now := &o.grants, time.Now()
	changed := *g.changed.Load() // first, so that no change is missed
	accounts := o.accountsOf(obj)
	if len(accounts) == 0 {
		return SpaceUnknown, nil
	}
	state, unknown := SpaceGranted, false
	for _, a := range accounts {
		a.mu.Lock()
		wasActive := a.active()
		s := a.check(n, want, now)
		due := a.due(now) || !wasActive && a.active() // renewGrants may be asleep, and must wait for a refusal to end
		a.mu.Unlock()
		if s == SpaceUnknown {
			unknown = true
		} else {
			state = max(state, s)
		}
		if due {
			g.renewSoon()
		}
	}
	switch {
	case state == SpacePending || state == SpaceShort:
		return state, changed
	case state == SpaceGranted && unknown:
		return SpaceUnknown, nil
	}
	return state, nil
}

// Charge adds n bytes that Space has allowed to the claim of obj.
func (o *Objecter) Charge(c *Claim, obj wire.ObjectID, n uint64) {
	if accounts := o.accountsOf(obj); !slices.Equal(accounts, c.accounts) { // the PG has moved
		n += c.bytes
		o.Release(c)
		c.accounts = accounts
	}
	c.bytes += n
	for _, a := range c.accounts {
		a.mu.Lock()
		a.charge(n)
		a.mu.Unlock()
	}
}

// Release empties a claim whose writes were answered or dropped.
func (o *Objecter) Release(c *Claim) {
	for _, a := range c.accounts {
		a.mu.Lock()
		a.release(c.bytes)
		awaited := a.need > 0
		a.mu.Unlock()
		if awaited {
			o.grants.renewSoon()
		}
	}
	*c = Claim{}
}

// accountsOf returns the accounts with the in-sync members of obj's PG.
func (o *Objecter) accountsOf(obj wire.ObjectID) (accounts []*osdAccount) {
	g := &o.grants
	members := g.members.Load()
	if members == nil {
		return nil
	}
	pg := members.m.PGOf(obj)
	if known, ok := members.byPG.Load(pg); ok {
		return known.([]*osdAccount)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.members.Load() == nil {
		return nil
	}
	for _, m := range members.m.PGs[pg].InSync {
		if len(g.accounts) == 0 {
			o.wg.Go(o.renewGrants)
		}
		if g.accounts[m.ID] == nil {
			g.accounts[m.ID] = &osdAccount{id: m.ID}
		}
		accounts = append(accounts, g.accounts[m.ID])
	}
	members.byPG.Store(pg, accounts)
	return accounts
}

// renewGrants sends the requests that are due. It sleeps while no account is in use.
func (o *Objecter) renewGrants() {
	var tick <-chan time.Time
	for closed := false; !closed; {
		select {
		case <-o.grants.kick:
		case <-tick:
		case <-o.ctx.Done():
			closed = true
		}
		active := false
		for _, a := range o.grants.all() {
			active = o.renew(a, time.Now()) || active
		}
		o.grants.wake()
		tick = nil
		if active {
			tick = time.After(grantRetry)
		}
	}
}

// renew sends the request of an account if it is due, and reports whether the account is in use.
func (o *Objecter) renew(a *osdAccount, now time.Time) (active bool) {
	if o.grants.members.Load() == nil {
		return false
	}
	a.mu.Lock()
	if a.line != nil && a.line.dead.Load() {
		a.disconnected()
	}
	if a.due(now) {
		a.asking, a.askedAt = true, now
	}
	unsent, active := a.asking && !a.sent, a.active()
	a.mu.Unlock()
	if !unsent {
		return active
	}
	l, up := o.grantLine(a.id)
	a.mu.Lock()
	if !up && a.idle(now) {
		a.account = account{}
	}
	queued := l != nil && o.requestGrant(l, &a.account, now)
	a.mu.Unlock()
	if queued {
		l.flush()
	}
	return true
}

// grantLine returns the first line to an OSD, if that is connected.
func (o *Objecter) grantLine(id wire.OSDID) (_ *line, up bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	d, ok := o.m.OSD(id)
	if !ok || !d.Up || o.closed {
		return nil, false
	}
	if l := o.lineTo(d); l.conn != nil {
		o.armWatch()
		return l, true
	}
	return nil, true
}

// requestGrant reports whether it has queued a request.
func (o *Objecter) requestGrant(l *line, a *account, now time.Time) bool {
	if l.conn.Features()&wire.FeatureSpaceGrants == 0 {
		*a = account{held: a.held, line: l, unsupported: true}
		return false
	}
	a.line = l
	if err := l.conn.Send(0, a.request(now)); err != nil {
		o.cfg.Log.Debug().Err(err).Stringer("osd", l.inst).Msg("space request will be sent again")
		return false
	}
	a.sent = true
	return true
}

func (o *Objecter) granted(l *line, m *wire.SpaceGrant) {
	g := &o.grants
	g.mu.Lock()
	a := g.accounts[l.id]
	g.mu.Unlock()
	if a == nil {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.sent && a.line == l {
		a.granted(m, time.Now())
		g.wake()
	}
}
