package locksvc

import (
	"slices"

	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/mds/internal/waits"
	"github.com/capstan-fs/capstan/wire"
)

// Before a subtree is offered, every client with a lock or a wait in it declares them to the importer.
// So whichever rank fails, the final owner of a file learns of its locks. The tables are frozen until
// the export ends. A waiter is redirected like any request, and finds its place kept by its ticket.

// Freeze stops the tables of a subtree's inodes, and asks their clients to declare the locks to the
// importer. It returns those clients, or false if one is being fenced or has to be.
func (x *Service) Freeze(root wire.Ino, attempt uint64, to wire.Rank, inodes []*cache.Inode) (clients []uint64, ok bool) {
	var files []*cache.Inode
	byClient := map[uint64][]wire.Ino{}
	for _, in := range inodes {
		if t := table(in); t != nil {
			files = append(files, in)
			for _, id := range t.Clients() {
				byClient[id] = append(byClient[id], in.Ino())
				s := x.Sessions.Get(id)
				if s.Missing() { // it would not declare its locks
					x.Sessions.Want(s)
				}
				if !s.Alive() || s.Missing() {
					return nil, false
				}
			}
		}
	}
	for _, in := range files {
		x.frozen[in] = root
		table(in).Hold(true)
		for _, w := range x.waitersOf(in) {
			x.tell(w)
		}
	}
	for _, s := range x.Sessions.All() {
		if inos := byClient[s.ID()]; inos != nil {
			clients = append(clients, s.ID())
			m, c := &wire.LocksLeave{Dir: root, Attempt: attempt, To: to, Inos: inos}, x.client(s)
			c.leaving = append(slices.DeleteFunc(c.leaving, func(old *wire.LocksLeave) bool {
				return old.Dir == root || !x.exporting(old)
			}), m)
			x.Sessions.Send(s, 0, 0, m)
		}
	}
	return clients, true
}

func (x *Service) exporting(m *wire.LocksLeave) bool {
	return slices.ContainsFunc(m.Inos, func(ino wire.Ino) bool { return x.frozen[x.Cache.Inode(ino)] == m.Dir })
}

// Resumed asks the new process of a mount for the declarations that an export may be waiting for.
func (x *Service) Resumed(s *sessions.Session) {
	for _, m := range x.client(s).leaving {
		if x.exporting(m) {
			x.Sessions.Send(s, 0, 0, m)
		}
	}
	x.recallFromSuccessor(s)
}

// Thaw undoes Freeze after an export has failed.
func (x *Service) Thaw(root wire.Ino) {
	for _, in := range slices.Clone(x.files) {
		if x.frozen[in] == root {
			x.ThawFile(in)
		}
	}
}

// ThawFile does so for a file that has left the subtree.
func (x *Service) ThawFile(in *cache.Inode) {
	if x.frozen[in] == 0 {
		return
	}
	delete(x.frozen, in)
	for _, w := range x.waitersOf(in) {
		if w.cancelled {
			x.refuse(w, errno.EINTR)
		}
	}
	x.resume(in)
}

func (x *Service) resume(in *cache.Inode) {
	if t := table(in); t != nil {
		t.Hold(false)
		x.changed(in, t.Settle(), 0)
	}
}

// Exported drops the locks of a file that is another rank's as of pos. Call it before the caps go.
func (x *Service) Exported(in *cache.Inode, to wire.Rank, pos journal.Pos) {
	t := table(in)
	if t == nil {
		return
	}
	for _, id := range t.Clients() {
		if s := x.Sessions.Get(id); s.Alive() && in.Caps.Get(id) == nil {
			x.Caps.Redirect(s, in.Ino(), to, pos)
		}
		_, dropped := t.DropClient(id)
		for _, place := range dropped {
			if w := x.dequeue(place.Req); w != nil {
				w.Wake()
			}
		}
	}
	x.changed(in, nil, 0)
}

// incoming is a client's locks in a subtree that this rank may import.
type incoming struct {
	attempt  uint64
	complete bool
	locks    []wire.ReconnectLock
}

// offer is an export to this rank that waits for declarations.
type offer struct {
	attempt uint64
	retry   func()
}

// OnIncoming takes one part of a declaration.
func (x *Service) OnIncoming(s *sessions.Session, m *wire.LocksComing) {
	all := x.client(s).incoming
	if all[m.Dir] == nil || m.Part == 0 {
		all[m.Dir] = &incoming{attempt: m.Attempt}
	}
	if d := all[m.Dir]; d.attempt == m.Attempt && !d.complete {
		d.locks, d.complete = append(d.locks, m.Locks...), m.Last
		if o, waiting := x.offers[m.Dir]; waiting && m.Last {
			delete(x.offers, m.Dir)
			o.retry()
		}
	}
}

// declared returns what s has declared for one attempt, or for any if that is 0; else nil.
func (x *Service) declared(s *sessions.Session, root wire.Ino, attempt uint64) *incoming {
	if c := x.clients[s]; c != nil && c.incoming[root] != nil && (attempt == 0 || c.incoming[root].attempt == attempt) {
		return c.incoming[root]
	}
	return nil
}

// AwaitClients reports whether an offer lacks a declaration, and then calls retry after the next one.
// The exporter gives up if that takes too long.
func (x *Service) AwaitClients(m *wire.Export, retry func()) bool {
	delete(x.offers, m.Ino)
	for _, id := range m.Lockers {
		if d := x.declared(x.Sessions.Get(id), m.Ino, m.Attempt); d == nil || !d.complete {
			x.offers[m.Ino] = offer{m.Attempt, retry}
			return true
		}
	}
	return false
}

// AbortImport forgets the declarations of an attempt.
func (x *Service) AbortImport(root wire.Ino, attempt uint64) {
	if x.offers[root].attempt == attempt {
		delete(x.offers, root)
	}
	for s, c := range x.clients {
		if x.declared(s, root, attempt) != nil {
			delete(c.incoming, root)
		}
	}
}

// Import installs the declarations of the attempt that has committed. Any others are outdated: their
// abort overtook them. No lock on any file is served until the inodes have been read.
func (x *Service) Import(root wire.Ino, attempt uint64) {
	var claims []claim
	for _, s := range x.Sessions.All() {
		if d := x.declared(s, root, attempt); d != nil {
			for _, l := range d.locks {
				claims = append(claims, claim{ReconnectLock: l, session: s})
			}
		}
	}
	x.AbortImport(root, 0)
	if len(claims) == 0 {
		return
	}
	x.importing++
	x.Deadlocks.Imported(x.Env.Now)
	located := waits.Countdown(len(claims), func() { x.install(claims) })
	for i, l := range claims {
		x.Locate(l.Ino, x.WithinScope(l.session, func(p subtree.Place) {
			claims[i].pin(p.Inode)
			located()
		}))
	}
}

func (x *Service) install(claims []claim) {
	slices.SortStableFunc(claims, byTurn)
	var files []*cache.Inode
	for _, l := range claims {
		// A waiter without a ticket asks like a new one.
		if l.in != nil && !l.session.Closed() && (!l.Waiting || l.Lock.Ticket != 0) {
			x.ensureTable(l.in).Hold(true)
			x.accepted(&l, table(l.in).Arrive(l.Lock, l.session.ID(), l.Waiting))
			files = append(files, l.in)
		}
	}
	for _, in := range files {
		x.resume(in)
	}
	x.unpin(claims)
	x.endImport()
}

func (x *Service) endImport() {
	if x.importing--; x.importing == 0 {
		x.afterImport.Wake()
	}
}

// AwaitImports parks q while imported locks are being installed, and reports whether it did.
func (x *Service) AwaitImports(q *request.Request) bool {
	if x.importing > 0 {
		x.afterImport.Wait(q.Waker())
		q.Park("file locks come from another rank")
	}
	return x.importing > 0
}
