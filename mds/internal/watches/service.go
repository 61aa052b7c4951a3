// Package watches sends clients the changes of the inodes that they have subscribed to.
//
//	journal entry ─▶ topic ── 50 ms, durable ─▶ subscriber's queue ── acknowledged ─▶ WatchNotice
//	    (collect.go)                  (deliver.go)
//
// A subscription is only in memory, takes no cap, and makes nobody wait. Whenever it could miss a change,
// the rank ends it and says so. The client then subscribes again and reports a gap.
package watches

import (
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/wire"
)

const (
	maxSubscriptions = 1 << 20 // of all sessions
	sweepNs          = 10e9    // between two searches for sessions that have ended
)

// Scope reports whether the cache shows an inode to lie within the path of a session's key.
type Scope func(*sessions.Session, *cache.Inode) bool

// Service has the subscriptions of one rank.
type Service struct {
	p      *request.Pipeline
	inside Scope

	topics      map[wire.Ino]*topic
	subscribers map[uint64]*subscriber // by session
	// uncached are watched inodes that have left the cache. Any export may take them along.
	uncached map[wire.Ino]bool
	exported bool // in this step

	changed   []*topic
	collected int // changes in those
	seq       uint64
	sealDue   timer.Timer
	sweepAt   int64
	counts    Counts
}

// Counts are for metrics.
type Counts struct {
	Subscriptions int
	Changes       uint64 // counted once, however many clients get them
	Overflows     uint64
}

// topic is a watched inode.
type topic struct {
	ino         wire.Ino
	local       wire.Ino // that, or a fragment of it
	subscribers []*subscriber
	changes     []wire.Change
	last        map[string]int // the index of each name's latest change
}

type subscriber struct {
	session *sessions.Session
	topics  map[wire.Ino]*topic

	next        wire.WatchNotice
	queuedBytes int
	awaitsAck   bool
}

// New registers OpWatch.
func New(p *request.Pipeline, inside Scope) *Service {
	s := &Service{p: p, inside: inside, topics: map[wire.Ino]*topic{}, subscribers: map[uint64]*subscriber{},
		uncached: map[wire.Ino]bool{}}
	p.Register(wire.OpWatch, request.Steps(plan, s.subscribe))
	return s
}

// Counts returns the present ones.
func (s *Service) Counts() Counts { return s.counts }

// Watched reports whether in or its directory has a subscriber.
func (s *Service) Watched(in *cache.Inode) bool {
	return len(s.topics) > 0 && (s.topics[in.Ino()] != nil || in.Parent() != nil && s.topicOf(in.Parent()) != nil)
}

func (s *Service) topicOf(dir *cache.Inode) *topic { return s.topics[s.p.Subtrees.KnownIno(dir)] }

func plan(q *request.Request) (e errno.Code) {
	q.In, e = q.Inode(q.Ino)
	return e
}

// subscribe replies with the fragments at other ranks, to which the client subscribes next.
func (s *Service) subscribe(q *request.Request) errno.Code {
	q.DependOn(&q.In.Stamp)
	if q.In.IsStray() {
		return errno.ESTALE
	}
	reply := &wire.Reply{}
	for _, row := range s.p.Subtrees.ExportedFrags(q.Ino) {
		if row.State != record.Exported {
			return errno.EAGAIN
		}
		reply.Fragments = append(reply.Fragments, wire.Lead{Ino: row.Ino, At: row.Rank})
	}
	sub, ino := s.subscriberOf(q.Session), s.p.Subtrees.KnownIno(q.In)
	if sub.topics[ino] != nil {
		return q.Reply(reply)
	}
	if len(sub.topics) >= wire.MaxWatches || s.counts.Subscriptions >= maxSubscriptions {
		return errno.ENOSPC
	}
	t := s.topics[ino]
	if t == nil {
		t = &topic{ino: ino, local: q.Ino}
		s.topics[ino] = t
	}
	t.subscribers = append(t.subscribers, sub)
	sub.topics[ino] = t
	s.counts.Subscriptions++
	return q.Reply(reply)
}

func (s *Service) subscriberOf(session *sessions.Session) *subscriber {
	sub := s.subscribers[session.ID()]
	if sub == nil || sub.session != session {
		s.Forget(session.ID())
		sub = &subscriber{session: session, topics: map[wire.Ino]*topic{}}
		s.subscribers[session.ID()] = sub
	}
	return sub
}

func (s *Service) cancel(sub *subscriber, t *topic) {
	s.p.Env.Work(1)
	delete(sub.topics, t.ino)
	s.counts.Subscriptions--
	t.subscribers = slices.DeleteFunc(t.subscribers, func(other *subscriber) bool { return other == sub })
	if len(t.subscribers) == 0 {
		delete(s.topics, t.ino)
		delete(s.uncached, t.ino)
	}
}

// Forget drops the subscriptions of a session whose client no longer counts on them.
func (s *Service) Forget(session uint64) {
	sub := s.subscribers[session]
	if sub == nil {
		return
	}
	for _, t := range sub.topics {
		s.cancel(sub, t)
	}
	delete(s.subscribers, session)
}

// OnUpdate takes a subscriber's message.
func (s *Service) OnUpdate(session *sessions.Session, m *wire.WatchUpdate) {
	sub := s.subscribers[session.ID()]
	if sub == nil {
		return
	}
	for _, ino := range m.Cancel {
		if t := sub.topics[ino]; t != nil {
			s.cancel(sub, t)
		}
	}
	if m.Ack {
		sub.awaitsAck = false
		s.send(sub)
	}
}

// Dropped follows the removal of an inode from the cache.
func (s *Service) Dropped(ino wire.Ino) {
	if s.topics[ino] != nil {
		s.uncached[ino] = true
	}
}

// Run is called at the end of each step.
func (s *Service) Run() {
	if s.exported {
		s.exported = false
		s.endUncached()
	}
	if s.sealDue.Due(s.p.Env.Now) || s.collected >= maxCollected {
		s.seal()
	}
	if len(s.subscribers) > 0 && s.p.Env.Now >= s.sweepAt {
		s.sweepAt = s.p.Env.Now + sweepNs
		for id, sub := range s.subscribers {
			if !sub.session.Alive() {
				s.Forget(id)
			}
		}
	}
}

func (s *Service) endUncached() {
	for _, ino := range slices.Sorted(maps.Keys(s.uncached)) {
		if in := s.p.Cache.Inode(ino); in == nil || in.IsStub() {
			s.endAll(s.topics[ino])
		} else {
			delete(s.uncached, ino)
		}
	}
}
