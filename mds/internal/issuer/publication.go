package issuer

import (
	"github.com/capstan-fs/capstan/internal/base/must"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/damage"
	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/wire"
)

// Publication is the inodes of this rank that read replicas serve, and the loans under which clients
// cache them. It keeps them coherent, by the rules RR1 to RR4 of docs/internals/ranks.md. Package
// readreplica decides what is published, and for whom.
type Publication struct {
	// NotifyReplicas sends a message to every rank that has fetched a page.
	NotifyReplicas func(*wire.PageNotice)

	caps     *Caps
	viewer   *sessions.Session // has the features of every borrower
	seq      uint64
	loans    []*loan
	loanOf   map[*sessions.Session]*loan // the same
	zones    map[wire.Ino]wire.Zone      // of the published inodes
	inodes   []*cache.Inode              // also those that were withdrawn
	bytes    int64
	due      []*cache.Inode // a lock waits for their withdrawal
	clearing bool

	accessed     map[wire.Ino]bool
	atimes       []wire.AtimeUpdate // that the replicas have yet to be sent
	atimesPaidAt int64
}

// CapLocks lists the locks of an inode that have caps.
var CapLocks = [...]int{cache.LockFile, cache.LockAuth, cache.LockLink, cache.LockXattr}

func newPublication(c *Caps) *Publication {
	p := &Publication{caps: c, viewer: sessions.Internal(), accessed: map[wire.Ino]bool{},
		loanOf: map[*sessions.Session]*loan{}, zones: map[wire.Ino]wire.Zone{}}
	p.viewer.Features = wire.ClientSnapshots | wire.ClientDiskCache
	return p
}

// Seq identifies the latest withdrawal.
func (p *Publication) Seq() uint64 {
	if p.seq == 0 {
		p.seq = p.caps.Env.NewID()
	}
	return p.seq
}

// Bytes is the cache memory that has been pinned since the last Clear.
func (p *Publication) Bytes() int64 { return p.bytes }

// Clearing reports whether a Clear is in progress.
func (p *Publication) Clearing() bool { return p.clearing }

// Unused reports whether nothing but the states of its locks keeps in from being published.
func (p *Publication) Unused(in *cache.Inode) bool {
	c := p.caps
	switch {
	case p.clearing || in.IsStub() || in.IsStray() || in.Busy() || in.Rec.Guessed():
		return false
	case c.Env.Damage.Has(in.Ino(), damage.Data) || c.Host.Prepared(in) || c.Subtrees.Affects(in):
		return false
	case Delegate(in) != nil || Delegate(in.Parent()) != nil:
		return false
	case in.IsDir():
		return in.Dir() != nil && in.Dir().HasHeader() && !c.FragStats.Distributed(in) && c.Subtrees.FragRow(in) == nil
	}
	return Unwritten(in) == wire.MaskAll
}

// Publish returns what borrowers may cache of in, with its stamp, or nil if in may be changing. It is
// dir or one of its entries.
func (p *Publication) Publish(in, dir *cache.Inode) (*wire.InodeStat, journal.Pos) {
	c := p.caps
	if !p.Unused(in) {
		return nil, 0
	}
	for _, lock := range CapLocks {
		if !in.InSync(lock) {
			return nil, 0
		}
	}
	if !in.Published {
		c.Cache.WithdrawSoon = p.withdrawSoon
		p.zones[in.Ino()] = p.zoneOf(in, dir)
		in.Published = true
		in.Pin()
		p.inodes = append(p.inodes, in)
		p.bytes += cache.CapBytes() + int64(in.ExtraBytes())
	}
	lent := &wire.Cap{ID: uint64(p.zones[in.Ino()]), Seq: 1, Pending: lentCaps(in), Barrier: c.Store.Barrier(),
		Inline: in.Rec.Inline() != nil}
	st := &wire.InodeStat{Cap: lent, Valid: wire.MaskAll}
	showInline(in, st)
	stamp := c.fillStat(in, p.viewer, st, true)
	st.Embedded = st.Embedded && !in.IsDir() // a snapshot ends that without a lock
	return st, max(stamp, rangeStamp(in, lent))
}

// withdrawSoon is called within the lock engine, so it leaves the work to Run.
func (p *Publication) withdrawSoon(in *cache.Inode) {
	p.due = append(p.due, in)
	p.caps.Env.StepSoon()
}

// Run withdraws the inodes for which locks wait, and reports whether there were any.
func (p *Publication) Run() bool {
	p.flushAtimes()
	due := p.due
	p.due = nil
	for _, in := range due {
		p.Withdraw(in)
	}
	return len(due) > 0
}

// Withdraw ends the publication of in. Every client with a loan of its zone gets a record of the caps that
// it may have borrowed, so that they are revoked like any others (RR2).
func (p *Publication) Withdraw(in *cache.Inode) {
	if !in.Published {
		return
	}
	p.advance(&wire.PageNotice{Prev: p.Seq(), Withdrawn: in.Ino()})
	zone := p.zones[in.Ino()]
	for _, l := range p.loans {
		if l.zones[zone] {
			p.sendAtimes(l.session, p.appendAtime(nil, in))
			p.recordAndSend(in, l.session)
		}
	}
	p.unpublish(in)
}

func (p *Publication) unpublish(in *cache.Inode) {
	if in.Published {
		in.Published = false
		delete(p.accessed, in.Ino())
		delete(p.zones, in.Ino())
		p.caps.Refresh(in)
		p.caps.Cache.Unpin(in)
	}
}

// advance outdates the replicas that have not applied m (RR3).
func (p *Publication) advance(m *wire.PageNotice) {
	p.seq = p.caps.Env.NewID()
	m.Seq = p.seq
	p.notifyClients(false)
	p.NotifyReplicas(m)
}

// Outdate makes the replicas fetch everything again, because something has changed that no lock guards.
func (p *Publication) Outdate() {
	if len(p.inodes) > 0 {
		p.advance(&wire.PageNotice{})
	}
}

// Clear ends the publication of all inodes, in a job. There must be no loans.
func (p *Publication) Clear() {
	must.Holdf(len(p.loans) == 0 && !p.clearing, "a publication with %d loans is cleared", len(p.loans))
	p.Outdate()
	all := p.inodes
	p.inodes = nil
	p.bytes = 0
	p.clearing = true
	p.caps.Env.Do(env.Each(all, p.unpublish, func() { p.clearing = false }))
}

// Accessed follows a change of the access time of in.
func (p *Publication) Accessed(in *cache.Inode) {
	if in.Published {
		p.accessed[in.Ino()] = true
		p.atimes = p.appendAtime(p.atimes, in)
	}
}

// atimeCostNs limits the access times that are sent to all borrowers, to 100 000 a second. Beyond that,
// each gets its own when it returns its loan.
const atimeCostNs, atimeBurstNs = 1e4, 1e9

func (p *Publication) flushAtimes() {
	list, now := p.atimes, p.caps.Env.Now
	if len(list) == 0 {
		return
	}
	p.atimes = nil
	p.NotifyReplicas(&wire.PageNotice{Prev: p.seq, Seq: p.seq, Atimes: list})
	const messageCost = 8
	paidAt := max(p.atimesPaidAt, now) + atimeCostNs*int64((len(list)+messageCost)*len(p.loans))
	if paidAt > now+atimeBurstNs {
		return
	}
	p.atimesPaidAt = paidAt
	for _, l := range p.loans {
		p.sendAtimes(l.session, list)
	}
}

// check panics if a lock of a published inode has passed its borrowers by.
func (p *Publication) check() {
	for _, in := range p.inodes {
		must.Holdf(!in.Published || !in.Dropped() && in.AllowsReadCaps(), "RR2: %v is published, but may change", in)
	}
}
