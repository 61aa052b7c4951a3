// Package issuer grants and revokes what lets clients cache: caps on inodes and leases on dentries.
// The states of an object's locks say what a client may hold. Of that it gets what it wants, and in
// replies also the shared caps.
//
// Start at Reissue. update.go has the client's side, and revokes.go ends every wait for a client.
package issuer

import (
	"slices"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/base/agenda"
	"github.com/capstan-fs/capstan/internal/base/must"
	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/cover"
	"github.com/capstan-fs/capstan/mds/internal/damage"
	"github.com/capstan-fs/capstan/mds/internal/dirfrag"
	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/mds/internal/mdlog"
	"github.com/capstan-fs/capstan/mds/internal/objio"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/mds/internal/trace"
	"github.com/capstan-fs/capstan/mds/internal/update"
	"github.com/capstan-fs/capstan/wire"
)

// Host is what caps need from the components above them.
type Host interface {
	// Permitted removes from want what the session's key may not acquire.
	Permitted(s *sessions.Session, in *cache.Inode, want caps.Bits) caps.Bits
	// Intercept reports whether recovery has taken over an update.
	Intercept(s *sessions.Session, m *wire.CapUpdate) bool
	// Resized reports a change of size that is about to be journaled.
	Resized(in *cache.Inode, old uint64)
	// Released reports that a stray may be ready for purging.
	Released(in *cache.Inode)
	// ProbeSize finds the end of a file's data below limit.
	ProbeSize(in *cache.Inode, limit uint64, done func(size uint64))
	// Abandoned reports a file or directory whose last changes a lost mount may not have stored.
	Abandoned(mount string, in *cache.Inode)
	// Answered reports how long a client took to answer a revoke.
	Answered(delayNs int64)
	Prepared(in *cache.Inode) bool
}

// FragStats describes directories that have fragments on other ranks.
type FragStats interface {
	Distributed(in *cache.Inode) bool
	// Allowed says which of Fs and Ls a client may hold on a distributed directory.
	Allowed(in *cache.Inode, client uint64) caps.Bits
	// Exact reports whether the counts and times of all fragments are known. AddTo adds the remote ones.
	Exact(in *cache.Inode) bool
	AddTo(in *cache.Inode, attr *wire.Attr)
}

// Deps are the components that caps and leases use.
type Deps struct {
	Env       *env.Env
	Log       *mdlog.Log
	Updates   *update.Journal
	Store     *objio.Client
	Cache     *cache.Cache
	Frags     *dirfrag.Fragmenter
	Subtrees  *subtree.Table
	Engine    *locker.Engine
	Sessions  *sessions.Table
	Trace     *trace.Tracer
	FragStats FragStats
	Host      Host
	Cover     *cover.Cover
}

// Stats count cap messages.
type Stats struct{ Grants, Revokes, Repeats uint64 }

// Caps issues the caps of one rank.
type Caps struct {
	*Deps
	Leases  *Leases
	Revokes *Revokes
	Sizes   Sizes
	Regions Regions

	Delegations     Delegations
	ReadDelegations ReadDelegations
	Publication     *Publication
	Trimmer         RangeTrimmer
	Watchers        Watchers // may be nil

	moves    inlineMoves
	stats    Stats
	lastID   uint64
	timer    timer.Timer
	replying *caps.Record // a reply with this cap is being built
	loners   agenda.Agenda[*cache.Inode]
	delayed  map[holding][]*wire.CapUpdate // the first waits for a dirfrag, the others for the first
	buffered map[*caps.Record]uint64       // the sizes that paused writers have reported
	barred   []barredWriter
}

// holding names what one session holds on one inode.
type holding struct {
	session *sessions.Session
	ino     wire.Ino
}

// New returns an issuer whose cap ids differ from those of the rank's earlier holders (Q-d).
func New(d *Deps) *Caps {
	c := &Caps{Deps: d, Sizes: Sizes{Deps: d}, lastID: uint64(d.Env.Epoch) << 40,
		delayed: map[holding][]*wire.CapUpdate{}}
	c.Regions = Regions{Conflict: (*caps.Region).Conflicts, files: map[uint64]*division{}}
	c.Delegations.delegated = delegated{caps: c, bit: caps.FileExcl}
	c.ReadDelegations.delegated, c.Trimmer.caps = delegated{caps: c, bit: caps.FileCache}, c
	c.Publication = newPublication(c)
	c.buffered = map[*caps.Record]uint64{}
	c.Revokes = &Revokes{Deps: d, caps: c, blocked: map[*caps.Record]blockedFlush{}}
	c.Leases = &Leases{Deps: d, revokes: c.Revokes, heldFs: map[*cache.Dir]map[uint64]*heldFs{}}
	return c
}

// Stats returns the totals.
func (c *Caps) Stats() Stats { return c.stats }

const (
	writeCaps = caps.AnyWrite | caps.FileAppend
	rangeCaps = caps.FileWr | caps.FileAppend // need a write range

	// IdleCaps are what a client keeps on a file that it does not change.
	IdleCaps = caps.AllShared | caps.FileRd | caps.FileCache
)

// Issuable returns the caps that a client can get by wanting them. Fx on a directory is delegated on
// request, and takes the place of Ax, Lx and Xx on its entries.
func Issuable(in *cache.Inode) caps.Bits {
	if in.IsReg() {
		return IdleCaps | rangeCaps | caps.FileLazy | caps.FileExcl | caps.FileBuffer
	}
	return caps.AllShared
}

// Refresh has an object's lock states and grants evaluated again when the locks settle.
func (d *Deps) Refresh(o locker.Object) {
	if in, ok := o.(*cache.Inode); ok {
		in.DisturbOpens()
	}
	d.Engine.Changed(o)
	d.Engine.Reissue(o)
}

// RefreshAll refreshes every inode with caps, except idle ones that recovery has yet to grant.
func (c *Caps) RefreshAll() {
	for _, s := range slices.Concat(c.Sessions.All(), c.Sessions.Fenced()) {
		c.each(s, func(in *cache.Inode, rec *caps.Record) {
			if rec.Seq != 0 || rec.Wanted != 0 {
				c.Refresh(in)
			}
		})
	}
}

// Activate ends a recovery.
func (c *Caps) Activate() {
	c.RefreshAll()
	c.Env.Do(env.Each(c.Cache.Recovering(), c.Trimmer.Watch, nil))
	c.Sizes.replayed = nil
}

// allowed returns what the client of rec may hold.
func (c *Caps) allowed(in *cache.Inode, rec *caps.Record) caps.Bits {
	return c.restrict(in, rec, locker.Allowed(in, rec.Client)&^c.denied(in, rec))
}

// denied returns what a client may not hold for reasons that other clients with equal caps do not share.
// deniedToSome must cover it.
func (c *Caps) denied(in *cache.Inode, rec *caps.Record) caps.Bits {
	b := c.Regions.forbidden(in, rec) | c.barredCaps(in, rec) | c.inlineDenies(in, rec.Client)
	if in.IsDir() && c.FragStats.Distributed(in) {
		b |= (caps.FileShared | caps.LinkShared) &^ c.FragStats.Allowed(in, rec.Client)
	}
	return b
}

// restrict returns the part of b that the state of in allows to a cap like rec.
func (c *Caps) restrict(in *cache.Inode, rec *caps.Record, b caps.Bits) caps.Bits {
	if c.Subtrees.FrozenBy(in) != nil {
		return caps.Pin
	}
	b &^= c.Cover.Forbidden(in, rec)
	if c.Env.Damage.Has(in.Ino(), damage.Data) { // after a failover no lock guards its truncation
		b &^= caps.FileMask
	}
	if b &^= inlineForbids(in, b); !b.Has(caps.FileWr) {
		b &^= caps.FileAppend | caps.FileLazy // reads are never lazy
	}
	if b.Has(caps.FileWr) {
		b |= caps.FileAppend
	}
	if probing(in) { // each file cap comes with a size, and a loaded file's lock starts in sync
		b &^= caps.FileMask &^ rec.Issued
	}
	if c.Sessions.Quiet() {
		b &^= writeCaps &^ rec.Issued // nobody can have cached beside an existing writer (C2)
	}
	if in.IsDir() && c.Subtrees.Freezing(in) {
		// A kernel cannot drop a name while its own update waits in the directory, and during the
		// freeze all updates wait.
		b &^= caps.FileShared | caps.FileExcl
	}
	if in.Rec.Guessed() { // an open must ask the rank, which refuses it
		b &^= (caps.FileRd | caps.FileWr) &^ rec.Wanted
	}
	return b&(Issuable(in)|caps.FileExcl) | caps.Pin | c.readDelegable(in, b)
}

// readDelegable returns Fc if in is a directory whose read delegation may be held beside these caps.
func (c *Caps) readDelegable(in *cache.Inode, allowed caps.Bits) caps.Bits {
	if in.IsDir() && allowed.Has(caps.FileShared) && !c.FragStats.Distributed(in) {
		return caps.FileCache
	}
	return 0
}

// desired returns what rec should have if allowed. A loner that writes gets all file caps, since
// nobody else can use them.
func (c *Caps) desired(in *cache.Inode, rec *caps.Record) caps.Bits {
	b := rec.Pending | rec.Wanted
	if rec.Issued&^IdleCaps == 0 && c.Subtrees.Freezing(in) {
		b = rec.Wanted
	}
	if in.Caps.LonerOf() == rec.Client && rec.Wanted&(caps.FileWr|caps.FileExcl|caps.FileBuffer) != 0 {
		b |= caps.FileMask &^ caps.FileLazy
	}
	return b
}

// withheld returns the caps that are allowed, but that the client of rec does not gain now.
func (c *Caps) withheld(in *cache.Inode, rec *caps.Record) caps.Bits {
	switch {
	case c.Host.Prepared(in):
		// The locks allow them to the transaction's client, which may have its reply before this rank
		// learns of the commit.
		return caps.FileShared | caps.FileExcl | caps.LinkShared | caps.LinkExcl
	case rec.Wanted.Has(caps.FileWr) && in.Lock[cache.LockFile].Held(locker.X):
		return caps.FileShared // the way from an xlock to Fw would begin by revoking it
	}
	return 0
}

// Reissue revokes the caps on in that are not allowed, and grants those that are allowed and wanted.
func (c *Caps) Reissue(in *cache.Inode) {
	moved := c.Regions.plan(in)
	c.moveIfWanted(in)
	keep := c.allowedToAll(in)
	if issued, sought := in.Caps.Bounds(); sought != 0 || !keep.Has(issued) {
		affected := c.affected(in, moved)
		c.Env.Work(len(affected) / 8)
		for _, rec := range affected {
			if unshown(rec) || rec.Sought() == 0 && keep.Has(rec.Pending) {
				continue
			}
			// During reconnect the lock states are not known.
			if s := c.Sessions.Find(rec.Client); s.State() != sessions.Reconnecting {
				c.reissue(s, in, rec)
			}
		}
	}
	c.wakeOpens(in)
}

// allowedToAll returns caps that allowed and desired leave to every client of a shared directory.
func (c *Caps) allowedToAll(in *cache.Inode) caps.Bits {
	if in.Caps.Len() < 2 || !in.IsDir() || c.Subtrees.FrozenBy(in) != nil || c.Subtrees.Freezing(in) {
		return 0
	}
	b := locker.Allowed(in, 0) & caps.AllShared
	if c.FragStats.Distributed(in) {
		b &^= caps.FileShared | caps.LinkShared
	}
	return b | c.readDelegable(in, b)
}

func (c *Caps) reissue(s *sessions.Session, in *cache.Inode, rec *caps.Record) {
	allowed, before, revoking := c.allowed(in, rec), rec.Pending, rec.Revoking()
	may := c.desired(in, rec) & allowed
	if !s.Alive() || c.Env.State < clustermap.RankActive { // a replayed flush may outdate a grant
		may &= before
	}
	if (may &^ before).Has(caps.FileWr) && (revoking || before&^allowed != 0 || !c.ensureRange(s, in, rec)) {
		may &^= rangeCaps
	}
	if rec == c.replying || in.Frozen || rec.Opening {
		may &= before // a reply will carry the rest
	}
	c.tell(s, in, rec, may&^(c.withheld(in, rec)&^before))
}

// tell sends the grant or revoke that leads to may.
func (c *Caps) tell(s *sessions.Session, in *cache.Inode, rec *caps.Record, may caps.Bits) {
	before, issued, revoking := rec.Pending, rec.Issued, rec.Revoking()
	switch rec.Tell(may|caps.Pin, c.Env.Now) {
	case caps.Grant:
		c.Regions.granted(rec, issued)
		in.NoteCap(rec)
		c.Send(s, in, rec, wire.CapGrantOp, rec.Pending&^before)
		c.served(in, rec)
	case caps.Revoke:
		if s.Alive() {
			c.Send(s, in, rec, wire.CapRevoke, 0)
		}
		if !s.Alive() || !revoking {
			c.Revokes.addCap(s, rec)
		}
	}
}

// served starts the loner's quantum if rec is the loner's and its wait has ended.
func (c *Caps) served(in *cache.Inode, rec *caps.Record) {
	if rec.Client == in.Caps.LonerOf() && in.IsReg() && in.Caps.Served(c.Env.Now) {
		c.Engine.Changed(in)
	}
}

// WatchLoner has the loner of in chosen again at the given time. Every new file needs that, so the
// times share one timer.
func (c *Caps) WatchLoner(in *cache.Inode, at int64) {
	if f := in.EnsureFile(); f.LonerAt == 0 || at < f.LonerAt {
		f.LonerAt = at
		c.loners.Add(at, in)
		c.Env.TickBy(&c.timer, at)
	}
}

// Tick escalates revokes and chooses the loners that are due.
func (c *Caps) Tick() {
	c.Env.Timers.Stop(&c.timer)
	c.Revokes.tick()
	c.evictBarred()
	c.Trimmer.tick()
	for turn := c.Env.Turn(); c.loners.Next() <= c.Env.Now && turn.Next(); {
		if at, in := c.loners.Take(); in.File() != nil && in.File().LonerAt == at && !in.Dropped() {
			in.File().LonerAt = 0
			c.Engine.Changed(in)
		}
	}
	if at := c.loners.Next(); at != agenda.Never {
		c.Env.TickBy(&c.timer, at)
	}
}

// Check panics unless all caps are compatible, and listed by both their inode and their session.
func (c *Caps) Check() {
	c.Publication.check()
	n := 0
	for _, in := range c.Cache.All {
		if in.Caps.Len() == 0 {
			continue
		}
		n += in.Caps.Len()
		err := in.Caps.Check()
		must.Holdf(err == nil, "%v: %v", in, err)
		c.Regions.check(in)
		for _, rec := range in.Caps.All() {
			must.Holdf(rec.Issued == 0 || rec.Pending.Has(caps.Pin), "%v: %v has no p", in, rec)
			must.Holdf(in.Caps.Covers(rec), "%v: the ledger has missed a change of %v", in, rec)
		}
	}
	for _, s := range slices.Concat(c.Sessions.All(), c.Sessions.Fenced()) {
		n -= s.Caps.Len()
	}
	must.Holdf(n == 0, "%d caps are in no session's list, or in no ledger", n)
}
