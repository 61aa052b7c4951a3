// Package replica shares a directory's locks between ranks (docs/internals/ranks.md). The lock
// tables decide when a replica may be read or written. One protocol starts and ends the replicas of
// all four locks and carries their messages: auth.go is the side of the directory's rank, and
// replica.go the other. Each lock adds only its value and who needs it.
//
// Nothing here is journaled. Replicas start again with each peer session, under a new id, and
// messages with an older id are void.
package replica

import (
	"slices"

	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/output"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/mds/internal/update"
	"github.com/capstan-fs/capstan/wire"
)

// Deps are the components below a Manager.
type Deps struct {
	*subtree.Locator
	Updates *update.Journal
	Peers   *output.Peers
	Engine  *locker.Engine
	Log     cache.Journal
}

// Manager holds the replicated locks of one rank.
type Manager struct {
	Ancestors Ancestors
	FragStats FragStats
	Rstats    Rstats
	FragTrees FragTrees
	Attrs     Attrs
	Hooks     struct{ SameReplica func(a, b uint64) bool }

	engine    *locker.Engine
	protocols []*protocol // by wire.DirLockType
	gathering []*original // with a lock in transition that may wait for caps
	deferred  []func()
}

// New returns a Manager. quiet reports whether clients that have not reconnected may still use caps.
func New(d Deps, quiet func() bool) *Manager {
	m := &Manager{engine: d.Engine, Attrs: Attrs{deps: d, OnChange: func(*cache.Inode) {}}}
	a, f, n, t := &m.Ancestors, &m.FragStats, &m.Rstats, &m.FragTrees
	a.p, f.p = m.add(d, locker.IPolicy, a), m.add(d, locker.IFile, f)
	n.p, t.p = m.add(d, locker.INest, n), m.add(d, locker.IDft, t)
	m.Hooks.SameReplica = func(a, b uint64) bool { return a == b }
	a.Hooks.Lock, a.OnChange, a.AfterRecall = a.lock, func() {}, func(fn func()) { fn() }
	f.Hooks.FragLock, f.Hooks.Clients, f.Hooks.Receive = f.fragLock, f.clients, f.p.receive
	f.quiet, m.Attrs.m, n.reads = quiet, m, map[wire.Ino][]*gather{}
	d.Subtrees.Watch(func(old, row *subtree.Row) {
		a.subtreeChanged(row)
		for _, x := range [...]*subtree.Row{old, row} {
			if x.ImportedFrag() || d.Subtrees.IsExportedFrag(x) {
				f.fragMoved(x.Parent)
				t.fragMoved(x.Parent)
				m.Attrs.fragMoved(x.Parent)
			}
		}
	})
	return m
}

// Starts reports whether a message must wait until the rank is active. It may also be dropped
// before, because its sender repeats it or times out.
func Starts(msg wire.Message) bool {
	l := wire.AsDirLock(msg)
	return l != nil && (l.Op == wire.ReplicaDiscover ||
		l.Op < wire.ReplicaDiscover && (l.Lock == wire.DirLockFile || l.Lock == wire.DirLockNest))
}

// Handle takes a message of another rank, and reports whether it is about replicas.
func (m *Manager) Handle(from wire.Rank, sender wire.Instance, msg wire.Message) bool {
	switch msg := msg.(type) {
	case *wire.PartAsk:
		m.Attrs.onPush(from, msg)
	case *wire.PartSays:
		m.Attrs.onAck(from, msg)
	case *wire.SumsSaid:
		m.Rstats.onLevel1Ack(from, msg.Seq)
	default:
		switch l := wire.AsDirLock(msg); {
		case l == nil || int(l.Lock) >= len(m.protocols):
			return false
		case l.Lock == wire.DirLockFile:
			m.FragStats.Hooks.Receive(from, sender, l)
		default:
			m.protocols[l.Lock].receive(from, sender, l)
		}
	}
	return true
}

// PeerUp restarts the replicas shared with a rank, since messages may have been lost.
func (m *Manager) PeerUp(rank wire.Rank) {
	m.Attrs.peerUp(rank)
	for _, p := range m.protocols {
		for _, o := range sorted(p.originals) {
			o.restart(rank)
		}
		for _, r := range sorted(p.replicas) {
			if r.auth == rank {
				r.restart()
			}
		}
	}
}

// MapChanged forgets the readers that the monitors have replaced or stopped (V5).
func (m *Manager) MapChanged() {
	for _, p := range [...]*protocol{m.Ancestors.p, m.FragTrees.p} {
		for _, o := range sorted(p.originals) {
			o.dropIf(func(h *holder) bool { return p.Env.Holder(h.rank) != h.daemon || p.Env.Stopped(h.rank) })
			o.forgetIfUnused()
		}
		for _, r := range sorted(p.replicas) {
			if p.Env.Stopped(r.auth) { // its revoke may be lost, and no new session follows
				r.release()
				p.maintainIn(0)
			}
		}
	}
	if len(m.Rstats.reads) > 0 {
		m.Rstats.p.maintainIn(0)
	}
	if m.Ancestors.Len() > 0 {
		m.Ancestors.changed()
	}
}

// Retains reports whether other ranks read a directory, which must then stay cached.
func (m *Manager) Retains(ino wire.Ino) bool {
	return m.Ancestors.p.originals[ino] != nil || m.FragTrees.p.originals[ino] != nil
}

// Dropped revokes their replicas of a directory that has left this rank.
func (m *Manager) Dropped(ino wire.Ino) {
	m.Ancestors.p.withdraw(ino)
	m.FragTrees.p.withdraw(ino)
}

// Run does the work that is due, and reports whether there was any.
func (m *Manager) Run() (ran bool) {
	for _, p := range m.protocols {
		if p.due.Due(p.Env.Now) && p.Env.Active() {
			p.Env.Timers.Stop(&p.due)
			p.kind.maintain()
			ran = true
		}
	}
	return m.Attrs.run() || ran
}

// Settle is Engine.Settle, followed by the work that must not run inside the engine.
func (m *Manager) Settle() {
	for _, o := range m.gathering {
		m.engine.Touch(o.lock()) // clients may have released caps
	}
	m.engine.Settle()
	for ; len(m.deferred) > 0; m.engine.Settle() {
		fn := m.deferred[0]
		m.deferred = m.deferred[1:]
		fn()
	}
}

func (m *Manager) later(fn func()) { m.deferred = append(m.deferred, fn) }

// Tell implements locker.Host, as do Absorb and Pin.
func (m *Manager) Tell(to wire.Rank, l *locker.Lock, msg locker.Msg) {
	switch o := l.Object().(type) {
	case *original:
		o.send(o.holder(to), &wire.DirLock{Op: wire.ReplicaTell, Msg: uint8(msg)})
	case *replica:
		o.answer(msg)
	}
}

func (m *Manager) Absorb(l *locker.Lock) bool {
	o, replicated := l.Object().(*original)
	return !replicated || o.p.kind.absorb(o)
}

func (m *Manager) Pin(obj locker.Object, n int) {
	switch o, _ := obj.(*original); {
	case o == nil || o.p.typ != locker.IFile:
	case n > 0:
		m.gathering = append(m.gathering, o)
	default:
		m.gathering = slices.DeleteFunc(m.gathering, func(x *original) bool { return x == o })
	}
}

// Locks lists a directory's replicated locks, for display. They are allocated on demand, so for a
// local directory it adds unused Scatter locks in their resting states.
func (m *Manager) Locks(ino wire.Ino) (list []*locker.Lock) {
	for _, p := range m.protocols {
		if o := p.originals[ino]; o != nil {
			list = append(list, o.lock())
		} else if p.typ.Table() == locker.INest.Table() && p.localDir(ino) != nil {
			list = append(list, p.newOriginal(ino).lock())
		}
		if r := p.replicas[ino]; r != nil {
			list = append(list, r.lock())
		}
	}
	return list
}

// HasHeader reports whether a directory's header is cached. If not, it reads it and calls retry.
func (d *Deps) HasHeader(in *cache.Inode, retry func()) bool {
	dir := d.Cache.DirOf(in)
	if !dir.HasHeader() {
		dir.OnRead(retry)
		d.Cache.FetchHeader(dir)
		return false
	}
	return true
}
