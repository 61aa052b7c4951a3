package objecter

import (
	"slices"
	"time"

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
	accounts []*account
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

// grants is the objecter's side of space reservations; guarded by Objecter.mu.
type grants struct {
	accounts map[wire.OSDID]*account
	members  map[wire.PGID][]*account // under the map of epoch
	epoch    wire.Epoch
	changed  chan struct{} // nil while nobody waits
	kick     chan struct{}
}

func (g *grants) wake() {
	if g.changed != nil {
		close(g.changed)
		g.changed = nil
	}
}

func (g *grants) renewSoon() {
	select {
	case g.kick <- struct{}{}:
	default:
	}
}

// Space reports whether n bytes may be written to obj, and requests grants of want bytes as needed.
// With SpacePending and SpaceShort it returns a channel to wait for. It does not block.
func (o *Objecter) Space(obj wire.ObjectID, n, want uint64) (SpaceState, <-chan struct{}) {
	o.mu.Lock()
	defer o.mu.Unlock()
	g, now := &o.grants, time.Now()
	accounts := o.accountsOf(obj)
	if len(accounts) == 0 {
		return SpaceUnknown, nil
	}
	state, unknown := SpaceGranted, false
	for _, a := range accounts {
		if s := a.check(n, want, now); s == SpaceUnknown {
			unknown = true
		} else {
			state = max(state, s)
		}
		if a.due(now) {
			g.renewSoon()
		}
	}
	switch {
	case state == SpacePending || state == SpaceShort:
		if g.changed == nil {
			g.changed = make(chan struct{})
		}
		return state, g.changed
	case state == SpaceGranted && unknown:
		return SpaceUnknown, nil
	}
	return state, nil
}

// Charge adds n bytes that Space has allowed to the claim of obj.
func (o *Objecter) Charge(c *Claim, obj wire.ObjectID, n uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if accounts := o.accountsOf(obj); !slices.Equal(accounts, c.accounts) { // the PG has moved
		n += c.bytes
		o.release(c)
		c.accounts = accounts
	}
	c.bytes += n
	for _, a := range c.accounts {
		a.charge(n)
	}
}

// Release empties a claim whose writes were answered or dropped.
func (o *Objecter) Release(c *Claim) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.release(c)
}

func (o *Objecter) release(c *Claim) {
	for _, a := range c.accounts {
		if a.release(c.bytes); a.need > 0 {
			o.grants.renewSoon()
		}
	}
	*c = Claim{}
}

// accountsOf returns the accounts with the in-sync members of obj's PG.
func (o *Objecter) accountsOf(obj wire.ObjectID) []*account {
	g := &o.grants
	if o.closed || o.blocked {
		return nil
	}
	if g.accounts == nil {
		g.accounts, g.members, g.kick = map[wire.OSDID]*account{}, map[wire.PGID][]*account{}, make(chan struct{}, 1)
		o.wg.Go(o.renewGrants)
	}
	if g.epoch != o.m.Epoch {
		g.epoch = o.m.Epoch
		clear(g.members)
	}
	pg := o.m.PGOf(obj)
	accounts, known := g.members[pg]
	if !known {
		for _, m := range o.m.PGs[pg].InSync {
			if g.accounts[m.ID] == nil {
				g.accounts[m.ID] = &account{}
			}
			accounts = append(accounts, g.accounts[m.ID])
		}
		g.members[pg] = accounts
	}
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
		o.mu.Lock()
		lines, active := o.requestGrants(time.Now())
		o.grants.wake()
		o.mu.Unlock()
		for _, l := range lines {
			l.flush()
		}
		if tick = nil; active {
			tick = time.After(grantRetry)
		}
	}
}

func (o *Objecter) requestGrants(now time.Time) (sentOn []*line, active bool) {
	if o.closed || o.blocked {
		return nil, false
	}
	for id, a := range o.grants.accounts {
		if a.line != nil && a.line.dead {
			a.disconnected()
		}
		if a.due(now) {
			a.asking, a.askedAt = true, now
		}
		if a.asking && !a.sent && o.requestGrant(id, a, now) {
			sentOn = append(sentOn, a.line)
		}
		active = active || a.active()
	}
	return sentOn, active
}

// requestGrant reports whether it has queued a request.
func (o *Objecter) requestGrant(id wire.OSDID, a *account, now time.Time) bool {
	d, ok := o.m.OSD(id)
	if !ok || !d.Up {
		if a.idle(now) {
			*a = account{}
		}
		return false
	}
	l := o.lineTo(d)
	if l.conn == nil {
		return false
	}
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
	o.mu.Lock()
	defer o.mu.Unlock()
	if a := o.grants.accounts[l.id]; a != nil && a.sent && a.line == l {
		a.granted(m, time.Now())
		o.grants.wake()
	}
}
