package replica

import (
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/wire"
)

// RetryNs is how long a discovery or a grant may stay unanswered before it is repeated. A rank
// ignores one that it cannot serve yet.
const RetryNs = 1e9

// kind is what sets one replicated lock apart. Each is either published or gathered.
type kind interface {
	traits(o *original) locker.Traits
	// absorb reports whether the value is complete. If not, it touches the lock later.
	absorb(o *original) bool
	// fill completes a message to a replica, and returns the journal position that it depends on.
	fill(o *original, to wire.Rank, m *wire.DirLock) journal.Pos
	// maintain runs when the protocol's timer is due.
	maintain()
}

// published is a value that other ranks read. They ask for replicas, and the auth rank waits for
// each until it is released.
type published interface {
	// admit calls grant if and when the directory can be replicated.
	admit(in *cache.Inode, grant func())
	// updated follows each change of a replica.
	updated(r *replica)
}

// gathered is a sum to which other ranks add. The auth rank grants them replicas unasked and may
// forget one at any time, because it reads nothing until the next one is confirmed.
type gathered interface {
	// accept returns the replica that takes a grant, or nil.
	accept(from wire.Rank, grant *wire.DirLock) *replica
	// collect completes this rank's share before a confirmation or an acknowledgement leaves.
	collect(r *replica, done func(wire.FragStat, journal.Pos))
	confirmed(o *original)
}

// protocol replicates one lock type.
type protocol struct {
	Deps
	m         *Manager
	typ       locker.Type
	wireType  wire.DirLockType
	kind      kind
	published published // kind, or nil
	gathered  gathered  // likewise
	originals map[wire.Ino]*original
	replicas  map[wire.Ino]*replica
	due       timer.Timer
}

func (m *Manager) add(d Deps, typ locker.Type, k kind) *protocol {
	p := &protocol{Deps: d, m: m, typ: typ, wireType: wire.DirLockType(len(m.protocols)), kind: k,
		originals: map[wire.Ino]*original{}, replicas: map[wire.Ino]*replica{}}
	p.published, _ = k.(published)
	p.gathered, _ = k.(gathered)
	m.protocols = append(m.protocols, p)
	return p
}

func (p *protocol) receive(from wire.Rank, sender wire.Instance, m *wire.DirLock) {
	switch o := p.originals[m.Ino]; {
	case m.Op < wire.ReplicaDiscover:
		p.fromAuth(from, sender, m)
	case m.Op == wire.ReplicaDiscover && p.published != nil:
		p.onDiscover(from, sender, m)
	case o != nil:
		o.fromReplica(from, m)
	}
}

func (p *protocol) send(to wire.Rank, after journal.Pos, m *wire.DirLock) {
	m.Lock = p.wireType
	p.Peers.Send(to, after, m)
}

// maintainIn has kind.maintain run within ns; with 0, at the end of the step.
func (p *protocol) maintainIn(ns int64) { p.Env.Timers.Advance(&p.due, max(p.Env.Now+ns, 1)) }

// localDir returns a cached directory of this rank, or nil.
func (p *protocol) localDir(ino wire.Ino) *cache.Inode {
	if in := p.Cache.Inode(ino); in != nil && !in.IsStub() && in.IsDir() && p.Subtrees.Get(ino).Local() {
		return in
	}
	return nil
}

// carriesValue reports whether a message of the auth rank makes a replica readable.
func carriesValue(m *wire.DirLock) bool {
	return m.State == "sync" || locker.Msg(m.Msg) == locker.MsgSyncData
}

// object is what both sides have of a locker.Object.
type object struct {
	locker.Plain
	p     *protocol
	ino   wire.Ino
	locks [1]locker.Lock
	used  int64 // when a replica was last asked for, or sent a message
}

// Key sorts before all dentries and inodes, ipolicy first. So a request that waits for other ranks
// holds nothing that they could be waiting for (O1).
func (o *object) Key() locker.Key {
	return locker.Key{Shared: true, Dentry: o.p.typ == locker.IPolicy, Ino: o.ino}
}

func (o *object) Locks() []locker.Lock { return o.locks[:] }
func (o *object) lock() *locker.Lock   { return &o.locks[0] }

// sorted lists a map's values by inode number.
func sorted[T any](m map[wire.Ino]T) (list []T) {
	for _, ino := range slices.Sorted(maps.Keys(m)) {
		list = append(list, m[ino])
	}
	return list
}
