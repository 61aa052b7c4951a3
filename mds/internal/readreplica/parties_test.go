package readreplica

import (
	"fmt"
	"math"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/internal/base/loan"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/issuer"
	"github.com/capstan-fs/capstan/mds/internal/ranktest"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/wire"
)

type seededBug string

const (
	noBug           seededBug = ""
	bugUnzoned      seededBug = "RR2: the client borrows in a zone whose withdrawals record no caps for it"
	bugUnnoticed    seededBug = "RR3: the client does not learn the number of a withdrawal"
	bugGapIgnored   seededBug = "RR3: a replica that has missed a withdrawal keeps its pages"
	bugUnconfirmed  seededBug = "RR4: the client awaits no reply of the authority"
	bugEndForgotten seededBug = "RR4: the client forgets what it has released"
)

const fileName = "f"

// modelAuthority has a rank's real locks, caps, publication and service. Its two operations are modelled.
type modelAuthority struct {
	*ranktest.Fixture
	bug       seededBug
	service   *Service
	session   *sessions.Session
	dir, file *cache.Inode

	lastCapID uint64
	loanID    uint64
	zones     map[wire.Zone]bool
}

// plainHost is an issuer.Host without recovery, keys or metrics.
type plainHost struct{ issuer.Host }

func (plainHost) Intercept(*sessions.Session, *wire.CapUpdate) bool { return false }
func (plainHost) Answered(int64)                                    {}
func (plainHost) Permitted(_ *sessions.Session, _ *cache.Inode, want caps.Bits) caps.Bits {
	return want
}

func newAuthority(bug seededBug) *modelAuthority {
	a := &modelAuthority{Fixture: ranktest.New(0), bug: bug}
	a.SetRanks(2)
	a.Env.Wall.Sec = 1000
	a.Caps.Host = plainHost{a.Caps.Host}
	a.service = New(Config{IntervalNs: 1e9, MinLoad: 0.25}, a.Pipeline, a.Peers)
	a.session = a.Client(1)
	a.dir = a.Add(a.Root, "d", record.ModeDir|0o755)
	a.file = a.Add(a.dir, fileName, record.ModeReg|0o644)
	a.Register(wire.OpLookup, request.Steps(func(*request.Request) errno.Code { return errno.OK }, a.lookup))
	a.Caps.Publication.Seq()
	return a
}

func (a *modelAuthority) lookup(q *request.Request) errno.Code {
	switch move(q.Name) {
	case elsewhere:
		return errno.ENOENT
	case sibling:
		a.service.Reading(q.Session, a.dir, nil)
		return errno.ENOENT
	}
	a.service.Reading(q.Session, a.dir, a.file)
	return q.Reply(&wire.Reply{Target: q.Stat(a.file)})
}

func (a *modelAuthority) chown() {
	a.Internal("chown", a.file.Ino(), request.Steps(func(q *request.Request) errno.Code {
		q.Locks.X(&a.file.Lock[cache.LockAuth])
		return errno.OK
	}, func(*request.Request) errno.Code {
		a.file.Rec.UID++
		return errno.OK
	})).Requeue()
}

func (a *modelAuthority) take(input any, send func(party, any)) bool {
	a.Env.BeginStep()
	switch m := input.(type) {
	case move:
		switch {
		case m == offer && !a.session.Borrows:
			a.Caps.Publication.Lend(a.session, 1, minLoan)
		case m == fetchPage:
			a.service.Handle(1, &wire.PageFetch{ID: wire.PageID{Dir: a.dir.Ino()}})
		case m == unrelated:
			a.Caps.Publication.Publish(a.Root, a.Root)
			a.Caps.Publication.Withdraw(a.Root)
		case m == change && len(a.Internals()) == 0:
			a.chown()
		default:
			return false
		}
	case *wire.Request:
		a.Send(a.session, *m)
	case *wire.CapUpdate:
		a.Caps.OnUpdate(a.session, m)
	case *wire.CapRelease:
		a.Caps.OnRelease(a.session, m)
	case *wire.LoanReturn:
		a.Caps.Publication.OnReturn(a.session, m)
	default:
		panic(fmt.Sprintf("the authority gets %T", m))
	}
	a.Settle()
	for a.Caps.Publication.Run() {
		a.Settle()
	}
	for _, m := range a.Sent {
		a.observe(m)
		send(client, m)
	}
	for _, m := range a.ToPeers {
		send(replica, m)
	}
	a.Sent, a.ToPeers = nil, nil
	if rec := a.file.Caps.Get(a.session.ID()); rec != nil {
		a.lastCapID = max(a.lastCapID, rec.ID)
	}
	return true
}

// observe notes what a message shows of the publication's private state, and seeds bugs in it.
func (a *modelAuthority) observe(message wire.Message) {
	switch m := message.(type) {
	case *wire.Reply:
		m.Tid = 0 // one request is under way at a time
	case *wire.LoanOffer:
		a.loanID = m.CapID
		a.lastCapID = m.CapID
		a.zones = map[wire.Zone]bool{}
		m.Zoned = m.Zoned && a.bug != bugUnzoned
	case *wire.LoanNotice:
		if m.Zone != 0 {
			a.zones[m.Zone] = true
		}
		if a.bug == bugUnnoticed {
			m.Seq &^= math.MaxUint32
		}
	}
}

func (a *modelAuthority) view() view {
	v := view{owner: a.file.Rec.UID, waits: len(a.Internals()) > 0}
	v.rest = fmt.Sprint(a.file.Published, a.dir.Published, a.Caps.Publication.Seq(), a.lastCapID, a.service.publisher.replicas)
	if a.session.Borrows {
		v.rest += fmt.Sprint(" loan ", a.loanID, a.zones)
		if a.file.Published {
			v.caps = issuer.IdleCaps
		}
	}
	if rec := a.file.Caps.Get(a.session.ID()); rec != nil {
		v.caps |= rec.Issued
		v.rest += fmt.Sprint(" cap ", rec.ID, rec.Pending, rec.Issued, rec.Wanted, rec.Seq, rec.IssueSeq, rec.NarrowAt)
	}
	for _, i := range issuer.CapLocks {
		v.rest += " " + a.file.Lock[i].State()
	}
	v.rest += fmt.Sprint(len(a.Internals()))
	return v
}

// modelReplica has a real store. It answers at once, or fails the read as if the page had not come.
type modelReplica struct {
	store store
	bug   seededBug
	page  wire.PageID
}

func (r *modelReplica) take(input any, send func(party, any)) bool {
	switch m := input.(type) {
	case *wire.Page:
		r.page = m.ID
		r.store.add(0, m, 0)
	case *wire.PageNotice:
		if src := r.store.sources[0]; src != nil && r.bug == bugGapIgnored {
			src.seq = m.Prev
		}
		r.store.apply(0, m)
	case *wire.Request:
		rep := &wire.Reply{Errno: uint32(errno.EAGAIN)}
		if src, p := r.store.find(0, r.page, m.Replica.Seq); p != nil {
			rep, _ = src.show(p, m)
		}
		send(client, replicaReply{rep})
	default:
		panic(fmt.Sprintf("the replica gets %T", m))
	}
	return true
}

type replicaReply struct{ *wire.Reply }

func (r *modelReplica) view() (v view) {
	if src, p := r.store.find(0, r.page, 0); src != nil {
		v.rest = fmt.Sprint(src.seq, encode(src.inodes))
		if p != nil {
			v.rest += fmt.Sprint(p.refused, encode(p.entries))
		}
	}
	return v
}

// modelClient runs the real rules of a loan. Its side of the cap protocol is modelled on
// client/internal/capability, and a revoke takes a move of its own.
type modelClient struct {
	bug  seededBug
	loan *loan.Loan // may be nil
	// The two requests that may be under way.
	lookup, read pending

	cached bool
	cap    modelCap
}

// pending is the state of a request.
type pending uint8

const (
	notSent pending = iota
	sent
	sentUnderLoan // the present one
)

type modelCap struct {
	ino           wire.Ino
	id            uint64
	seq           uint32
	pending, used caps.Bits
	revoking      bool
	owner         uint32
}

func (c *modelClient) lent(capID uint64) bool { return c.loan != nil && c.loan.Lent(capID) }

func (c *modelClient) holding(wire.Ino) loan.Holding {
	return loan.Holding{Cap: c.cap.id != 0, Borrowed: c.lent(c.cap.id), Revoking: c.cap.revoking}
}

func (c *modelClient) take(input any, send func(party, any)) bool {
	switch m := input.(type) {
	case move:
		return c.move(m, send)
	case *wire.LoanOffer:
		c.loan = loan.New(m)
		if c.bug == bugUnconfirmed {
			c.loan.Confirm()
		}
	case *wire.LoanNotice:
		if c.loan != nil {
			c.loan.Notice(m)
		}
	case *wire.CapGrant:
		if st := &m.Stat; !c.cached || c.cap.id == 0 && m.Op != wire.CapGrantOp {
			c.release(st.Ino, st.Cap.ID, st.Cap.Seq, send)
		} else {
			c.apply(st, m.Op == wire.CapRevoke, send)
		}
	case *wire.Reply:
		if m.Target != nil {
			c.apply(m.Target, false, send)
		}
		if c.lookup == sentUnderLoan {
			c.loan.Confirm()
		}
		c.lookup = notSent
	case replicaReply:
		if c.read == sentUnderLoan && len(m.Entries) > 0 && m.Entries[0].Stat != nil && c.loan.Current(m.Reply) {
			if st := c.loan.Borrow(m.Entries[0].Stat, c.holding(0)); st != nil {
				c.apply(st, false, send)
			}
		}
		c.read = notSent
	default:
		panic(fmt.Sprintf("the client gets %T", m))
	}
	return true
}

func (c *modelClient) move(m move, send func(party, any)) bool {
	switch {
	case m == lookup && c.lookup == notSent:
		c.askAuthority(fileName, send)
	case (m == sibling || m == elsewhere) && c.lookup == notSent:
		c.askAuthority(string(m), send)
	case m == ask && c.read == notSent && c.loan != nil:
		seq, ok := c.loan.MayAsk()
		if !ok {
			return false
		}
		c.read = sentUnderLoan
		send(replica, &wire.Request{Op: wire.OpReadReplica, Name: fileName, Replica: &wire.ReplicaRead{Seq: seq}})
	case (m == forget || m == surrender) && c.cap.id != 0:
		c.release(c.cap.ino, c.cap.id, c.cap.seq, send)
		c.cap = modelCap{}
		c.cached = m == surrender
	case m == finish && c.cap.revoking:
		c.settle(true, send)
	case m == giveBack && c.loan != nil:
		for _, message := range c.loan.Return(c.holding) {
			send(authority, message)
		}
		c.loan = nil
		c.lookup = min(c.lookup, sent)
		c.read = min(c.read, sent)
	default:
		return false
	}
	return true
}

func (c *modelClient) askAuthority(name string, send func(party, any)) {
	c.lookup = sent
	if c.loan != nil {
		c.lookup = sentUnderLoan
	}
	send(authority, &wire.Request{Op: wire.OpLookup, Ino: wire.RootIno, Name: name})
}

func (c *modelClient) apply(st *wire.InodeStat, owe bool, send func(party, any)) {
	c.cached = true
	c.cap.ino = st.Ino
	c.cap.id = st.Cap.ID
	c.cap.seq = st.Cap.Seq
	c.cap.pending = st.Cap.Pending
	if st.Valid&wire.MaskAuth != 0 {
		c.cap.owner = st.Attr.UID
	}
	c.cap.revoking = c.cap.revoking || c.cap.used&^c.cap.pending != 0
	if !c.cap.revoking {
		c.settle(owe, send)
	}
}

func (c *modelClient) settle(owe bool, send func(party, any)) {
	c.cap.revoking = false
	c.cap.used = c.cap.pending
	if owe && !c.lent(c.cap.id) {
		send(authority, &wire.CapUpdate{Ino: c.cap.ino, CapID: c.cap.id, Seq: c.cap.seq, Retained: c.cap.used})
	}
}

func (c *modelClient) release(ino wire.Ino, id uint64, seq uint32, send func(party, any)) {
	if c.lent(id) {
		return
	}
	if c.loan != nil && c.bug != bugEndForgotten {
		c.loan.CapEnded(ino)
	}
	send(authority, &wire.CapRelease{Caps: []wire.ReleasedCap{{Ino: ino, CapID: id, IssueSeq: seq}}})
}

func (c *modelClient) view() view {
	return view{caps: c.cap.used, owner: c.cap.owner, waits: c.cap.revoking, borrows: c.lent(c.cap.id),
		rest: fmt.Sprintf("%v %d %d %t %v", c.loan, c.lookup, c.read, c.cached, c.cap)}
}
