package delegate

import (
	"slices"

	"github.com/capstan-fs/capstan/internal/base/xattr"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/issuer"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/wire"
)

// maxBacklog limits the messages that wait behind one asynchronous request.
const maxBacklog = 200_000

// maxTruncations is how many may be in progress before delegations end.
const maxTruncations = 512

// backlog is the messages of a session behind an asynchronous request that had to wait (D3).
type backlog struct {
	session  *sessions.Session
	blocked  bool
	draining bool // a job processes held
	held     []heldMessage
	ahead    int // the names of this many were read ahead
	reads    int // in progress for that
}

type heldMessage struct {
	request *wire.Request // nil for other messages
	handle  func()
}

// async runs an operation under its client's Fx, in place of its locks.
type async Service

// Start runs an asynchronous request. If it has to wait, so do the session's later messages.
func (s *Service) Start(q *request.Request) {
	ref, client := q.Ref(), q.Session
	q.Handler, q.Authorised = (*async)(s), true // its scope was checked for the delegation
	if q.Op == wire.OpLookup {
		q.Handler = (*wake)(s)
	}
	q.Run()
	if !ref.Alive() || q.Replied() {
		return
	}
	b := s.backlogOf(client)
	if b == nil {
		b = &backlog{session: client}
		s.backlogs = append(s.backlogs, b)
	}
	b.blocked, client.Backlogged = true, true
	q.OnFinish(func() {
		b.blocked = false
		s.Requests.Env.StepSoon()
	})
}

func (s *Service) backlogOf(client *sessions.Session) *backlog {
	if i := slices.IndexFunc(s.backlogs, func(b *backlog) bool { return b.session == client }); i >= 0 {
		return s.backlogs[i]
	}
	return nil
}

// Hold keeps a message of a session that is Backlogged. handle must process it.
func (s *Service) Hold(client *sessions.Session, m wire.Message, handle func()) {
	b := s.backlogOf(client)
	q, _ := m.(*wire.Request)
	if b.held = append(b.held, heldMessage{q, handle}); len(b.held) > maxBacklog {
		s.Requests.Sessions.Evict(client, "too many of its messages wait behind an asynchronous request")
	}
}

// Run processes the messages that no longer wait, and ends the waits for delegations.
func (s *Service) Run() {
	if len(s.backlogs) > 0 {
		s.drain()
	}
	for s.Requests.Caps.Delegations.Run() || s.Requests.Caps.ReadDelegations.Run() {
		s.Requests.Settle()
	}
}

func (s *Service) drain() {
	for _, b := range s.backlogs {
		if !b.draining && (!b.blocked || b.session.Ending()) {
			b.draining = true
			s.Requests.Env.Do(func(turn env.Turn) bool { return s.process(b, turn) })
		}
		if b.blocked {
			s.readAhead(b)
		}
	}
	s.backlogs = slices.DeleteFunc(s.backlogs, func(b *backlog) bool { return !b.session.Backlogged })
}

// process is the job that handles the messages of b until one has to wait.
func (s *Service) process(b *backlog, turn env.Turn) (done bool) {
	for len(b.held) > 0 && !b.blocked && !b.session.Ending() {
		if !turn.Next() {
			b.session.Backlogged = true
			return false
		}
		next := b.held[0]
		b.held, b.session.Backlogged = b.held[1:], false
		b.ahead = max(b.ahead-1, 0)
		next.handle()
		s.Requests.Settle()
	}
	b.draining, b.session.Backlogged = false, b.blocked
	return true
}

func (s *async) Plan(q *request.Request) errno.Code {
	dir := s.Requests.Cache.Inode(q.Ino)
	if dir != nil && !q.Op.ChangesEntries() {
		dir = dir.Parent()
	}
	if !s.predictable(q) || !holds(q.Session, dir) || !holds(q.Session, s.otherDir(q, dir)) {
		return s.report(q, errno.EINVAL)
	}
	if e := s.Requests.Handler(q.Op).Plan(q); e != errno.OK {
		return s.report(q, e)
	}
	for _, in := range [...]*cache.Inode{q.In, q.In2} {
		if in != nil && (!s.Requests.Caps.Embedded(in) || in.IsDir() && q.Op == wire.OpRename) {
			return s.report(q, errno.EINVAL)
		}
	}
	for _, in := range [...]*cache.Inode{dir, s.otherDir(q, dir), q.In, q.In2} {
		if in == nil {
			continue
		}
		if e := q.Session.Policy.CheckAsync(q.Request, ownership(in)); e != errno.OK {
			return s.report(q, e)
		}
	}
	q.Locks.Begin()
	if q.Op == wire.OpRmdir && q.In != nil { // Fx does not cover other ranks' replicas
		q.Locks.X(s.Tree.Replicas.Ancestors.Lock(q.In))
	}
	if q.Op == wire.OpSetattr && q.Set&wire.SetSize != 0 { // the lock keeps I/O out until the data is gone
		s.Requests.Caps.Delegations.ImplyRelease(q.In, q.Session)
		q.Locks.X(&q.In.Lock[cache.LockFile])
	}
	return errno.OK
}

// otherDir returns the second directory that a rename or link changes, and dir for other requests.
func (s *async) otherDir(q *request.Request, dir *cache.Inode) *cache.Inode {
	switch q.Op {
	case wire.OpRename:
		return s.Requests.Cache.Inode(q.NewDir)
	case wire.OpLink:
		if in := s.Requests.Cache.Inode(q.Other); in != nil {
			return in.Parent()
		}
		return nil
	}
	return dir
}

func holds(client *sessions.Session, dir *cache.Inode) bool {
	rec := issuer.Delegate(dir)
	return rec != nil && rec.Client == client.ID()
}

// predictable reports whether a client may run the request asynchronously.
func (s *async) predictable(q *request.Request) bool {
	switch q.Op {
	case wire.OpCreate, wire.OpMkdir, wire.OpMknod, wire.OpSymlink:
		return q.Session.Inos.Has(q.GivenIno) && (q.Op != wire.OpCreate || q.Layout != nil)
	case wire.OpRename:
		return q.RenameFlags&^wire.RenameNoReplace == 0
	case wire.OpSetattr:
		return q.Set&^(wire.SetOwnerAndMode|wire.SetTimes|wire.SetSize) == 0
	case wire.OpSetxattr, wire.OpRmxattr:
		return q.InodeFlags == nil && (wire.IsUserXattr(q.Xname) || xattr.IsACL(q.Xname))
	}
	return q.Op == wire.OpUnlink || q.Op == wire.OpRmdir || q.Op == wire.OpLink
}

// Apply runs the operation at the time that its client has shown.
func (s *async) Apply(q *request.Request) errno.Code {
	p, creates := s.Requests, request.CreatedType(q.Request) != 0
	if creates {
		if !q.Dn.IsNull() {
			return s.report(q, errno.EEXIST)
		}
		q.Session.Inos.Next = q.GivenIno + 1
	}
	now := p.Env.Wall
	p.Env.Wall = q.Attr.Ctime
	e := p.Handler(q.Op).Apply(q)
	p.Env.Wall = now
	if e != errno.OK && e != errno.Detached {
		return s.report(q, e)
	}
	if q.Dn == nil {
		s.review(q, q.In.Parent())
		return e
	}
	if creates {
		p.Caps.Delegations.Imply(q.Dn.Inode(), q.Session, q.Request)
	}
	s.review(q, q.Dn.Parent())
	return errno.OK
}

// review revokes a delegation that would not be granted now (D4).
func (s *async) review(q *request.Request, dir *cache.Inode) {
	if (*Service)(s).strained(q) || len(s.Requests.Detached()) > maxTruncations {
		s.Requests.Caps.Delegations.Revoke(dir)
		if q.Op == wire.OpMkdir {
			s.Requests.Caps.Delegations.Revoke(q.Dn.Inode())
		}
	}
}

// report logs a failure, which only a faulty client or damaged metadata can cause.
func (s *async) report(q *request.Request, e errno.Code) errno.Code {
	if e != errno.Parked {
		s.Requests.Env.Errorf("session %v: asynchronous %v failed with errno %d", q.Session.Instance, q, e)
	}
	return e
}
