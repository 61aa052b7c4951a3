// Package diag says whom requests and locks wait for. It explains the waits of the pipeline and the
// lock engine itself, and asks the other components about theirs.
package diag

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/replica"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/waits"
	"github.com/capstan-fs/capstan/wire"
)

// Explainer only reads the state of the components.
type Explainer struct {
	*request.Pipeline
	// Waits explain the requests that a component has parked, and Holders the locks that it holds.
	// They return nil for any other.
	Waits   []func(*request.Request) []waits.Blocker
	Holders []func(o locker.Owner, how string) []waits.Blocker

	remembered map[*locker.Lock]*lockUsers // nil unless Remember is in force
}

// Remember has each lock examined only once for all its waiters, until forget is called. The rank must
// not take a step meanwhile.
func (x *Explainer) Remember() (forget func()) {
	x.remembered = map[*locker.Lock]*lockUsers{}
	return func() { x.remembered = nil }
}

// lockUsers is what all waiters of a lock have in common.
type lockUsers struct {
	clients       []waits.Blocker // that must return caps or leases
	owners, queue []locker.Owner
}

func (x *Explainer) usersOf(l *locker.Lock) *lockUsers {
	if users := x.remembered[l]; users != nil {
		return users
	}
	obj := l.Object()
	in, _ := obj.(*cache.Inode)
	dn, _ := obj.(*cache.Dentry)
	var owing []uint64
	for i := range obj.Clients() {
		if c := obj.Client(i); c.Issued&l.Type().Mask()&^locker.AllowedAtGoal(obj, c.Client) != 0 {
			owing = append(owing, c.Client)
		}
	}
	users := &lockUsers{owners: l.Owners(), queue: l.Queue()}
	users.clients = waits.Name(len(owing), "clients", func(i int) waits.Blocker {
		return x.Caps.Revokes.Blocker(owing[i], cmp.Or(in, replica.InodeOf(obj)), dn)
	})
	x.Env.Work(len(users.owners) + len(users.queue))
	if x.remembered != nil {
		x.remembered[l] = users
	}
	return users
}

// Request names the blockers of a parked request: at least one.
func (x *Explainer) Request(q *request.Request) (list []waits.Blocker) {
	for _, explain := range x.Waits {
		if list = explain(q); len(list) > 0 {
			return list
		}
	}
	switch {
	case q.Reason == request.WaitLock && q.WaitingOn() != nil:
		list = x.Lock(q.WaitingOn(), q)
	case q.Reason == request.WaitCaps && q.In != nil:
		list = x.Inode(q.In, q.Session.ID())
	case q.Reason == request.WaitQuiet:
		list = []waits.Blocker{{Kind: "silence", Text: "the caches of clients from before the failover to expire",
			DeadlineMs: max(0, (x.Sessions.QuietUntil()-x.Env.Now)/1e6)}}
	case q.Reason == request.WaitNumbers:
		list = x.Journal(x.Log.End())
	case q.Reason == request.WaitBacklog:
		list = x.Journal(x.Log.End() - min(x.Log.End(), x.MaxBacklog()))
		list[0].Text += "; updates are throttled"
	case q.Reason == request.WaitCompleted:
		list = []waits.Blocker{{Kind: "request", Client: q.Session.Instance.String(), Host: q.Session.Mount(),
			Tid: uint64(q.Session.Done.Oldest()), Text: q.Reason}}
	case q.Reason == request.WaitRoom:
		list = x.self("room: %s", x.CacheFullText())
	case q.Reason == request.WaitUntrimmed, q.Reason == request.WaitPurge:
		list = []waits.Blocker{{Kind: "object", Text: "the OSDs: " + q.Reason}}
	case q.Stage() == "object":
		list = waits.OSDs(q.Ino, "%s", q.Reason)
	}
	if len(list) == 0 {
		return x.self("mds rank %d: %s", x.Env.Rank, q.Reason)
	}
	return list
}

func (x *Explainer) self(format string, args ...any) []waits.Blocker {
	return []waits.Blocker{{Kind: "rank", Rank: int32(x.Env.Rank), Text: fmt.Sprintf(format, args...)}}
}

// maxQueueShown keeps the explanation of a whole queue linear in its length.
const maxQueueShown = 8

// Lock names the clients, replicas and holders that a lock waits for. Without any, it names the
// first requests ahead of q, which may be nil.
func (x *Explainer) Lock(l *locker.Lock, q *request.Request) (list []waits.Blocker) {
	users := x.usersOf(l)
	list = slices.Clone(users.clients)
	for _, rank := range l.Gathering() {
		list = append(list, waits.Rank(wire.Rank(rank), "to acknowledge %v", l)...)
	}
	if l.Recovering() {
		list = append(list, waits.Blocker{Kind: "recovery", Text: "the size, which is being read from the objects"})
	}
	for i, o := range users.owners {
		if i == waits.MaxNamed {
			list = append(list, waits.More(len(users.owners)-i, "holders"))
			break
		}
		if q == nil || o != q.Locks.Owner {
			list = append(list, x.owner(o, "holds it")...)
		}
	}
	if queue := users.queue; q != nil && len(list) == 0 {
		for ; len(queue) > 0 && queue[0] != q.Locks.Owner && len(list) < maxQueueShown; queue = queue[1:] {
			list = append(list, x.owner(queue[0], "is before it in the queue")...)
		}
	}
	return list
}

func (x *Explainer) owner(o locker.Owner, how string) []waits.Blocker {
	for _, explain := range x.Holders {
		if list := explain(o, how); len(list) > 0 {
			return list
		}
	}
	s := x.Sessions.Find(o.Client)
	if s == nil {
		return x.self("the rank's own work (%v) %s", o, how)
	}
	b := waits.Blocker{Kind: "request", Client: s.Instance.String(), Host: s.Mount(),
		Text: fmt.Sprintf("a request of %s (%v) %s", s.Mount(), o, how)}
	for _, parked := range s.Parked {
		if q := parked.(*request.Request); q.Locks.Owner == o {
			b.Tid, b.SinceMs = uint64(q.Tid), (x.Env.Now-q.Began())/1e6
			b.Text = fmt.Sprintf("%v of %s %s", q, s.Mount(), how)
			break
		}
	}
	return []waits.Blocker{b}
}

// Inode names the clients, except one, that owe caps of in; or else the blockers of its locks.
func (x *Explainer) Inode(in *cache.Inode, except uint64) (list []waits.Blocker) {
	if list = x.Caps.Revokes.Owing(in, except); len(list) == 0 {
		for i := range in.Lock {
			list = append(list, x.Lock(&in.Lock[i], nil)...)
		}
	}
	return list
}

// Journal describes a wait for pos to become durable.
func (x *Explainer) Journal(pos journal.Pos) []waits.Blocker {
	text := fmt.Sprintf("the journal of rank %d: durable up to %d, %d is needed; %d writes under way, the newest for %d ms",
		x.Env.Rank, x.Log.Durable(), pos, x.Log.InFlight(), x.WriteAgeMs())
	return []waits.Blocker{{Kind: "journal", SinceMs: x.WriteAgeMs(), Text: text}}
}

// WriteAgeMs returns the age of the newest journal write, if any is in flight.
func (x *Explainer) WriteAgeMs() int64 {
	if x.Log.InFlight() == 0 {
		return 0
	}
	return (x.Env.Now - x.Log.LastWrite()) / 1e6
}

// Find returns a cached inode by number, by path, or by a path from a number (0x…/d/f).
func (x *Explainer) Find(name string) (*cache.Inode, error) {
	in, path := x.Cache.Inode(wire.RootIno), strings.Split(name, "/")
	if n, err := strconv.ParseUint(path[0], 0, 64); err == nil {
		if in = x.Cache.Inode(wire.Ino(n)); in == nil {
			return nil, fmt.Errorf("no inode %s in the cache", path[0])
		}
		path = path[1:]
	} else if in == nil || in.IsStub() {
		return nil, fmt.Errorf("rank %d has no root, or is not ready", x.Env.Rank)
	}
	for _, part := range path {
		switch dn, _ := in.CachedName(part); {
		case part == "" || part == ".":
		case in.Dir() == nil:
			return nil, fmt.Errorf("%s: not in the cache", name)
		case dn == nil || dn.Inode() == nil:
			return nil, fmt.Errorf("%s: no such name in the cache", name)
		default:
			in = dn.Inode()
		}
	}
	return in, nil
}
