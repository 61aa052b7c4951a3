package watches

import (
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

// maxQueuedBytes limits what waits for a subscriber's acknowledgement. Subscribers share these bytes.
const maxQueuedBytes = 2 << 20

// seal encodes the collected changes, and delivers them when they are durable. They do not wait in the
// sessions' queues, where they would delay replies and revokes.
func (s *Service) seal() {
	topics := s.changed
	batches := make([]wire.ChangeBatch, len(topics))
	for i, t := range topics {
		s.checkScopes(t)
		encoded, _ := wire.Append(nil, &wire.ChangeList{Changes: t.changes}) // it never fails
		batches[i] = wire.ChangeBatch{Watched: t.ino, Encoded: encoded}
		t.changes, t.last = nil, nil
	}
	s.counts.Changes += uint64(s.collected)
	s.changed, s.collected = nil, 0
	s.p.Env.Timers.Stop(&s.sealDue)
	s.p.Log.WhenDurable(s.p.Log.End(), func() {
		for i, t := range topics {
			s.enqueue(t, batches[i])
		}
		for _, t := range topics {
			for _, sub := range t.subscribers {
				s.send(sub)
			}
		}
	})
}

// checkScopes ends the subscriptions of keys whose path the inode may have left.
func (s *Service) checkScopes(t *topic) {
	in := s.p.Cache.Inode(t.local)
	for _, sub := range slices.Clone(t.subscribers) {
		if sub.session.Policy.HasPath() && (in == nil || in.IsStub() || !s.inside(sub.session, in)) {
			s.end(sub, t)
		}
	}
}

func (s *Service) enqueue(t *topic, batch wire.ChangeBatch) {
	s.p.Env.Work(len(t.subscribers))
	for _, sub := range slices.Clone(t.subscribers) {
		if sub.queuedBytes >= maxQueuedBytes {
			s.counts.Overflows++
			s.end(sub, t)
			continue
		}
		sub.next.Batches = append(sub.next.Batches, batch)
		sub.queuedBytes += len(batch.Encoded)
	}
}

// endAll ends the subscriptions to a topic, which may be nil.
func (s *Service) endAll(t *topic) {
	for t != nil && len(t.subscribers) > 0 {
		s.end(t.subscribers[0], t)
	}
}

func (s *Service) end(sub *subscriber, t *topic) {
	s.cancel(sub, t)
	if len(sub.next.Ended) >= 2*wire.MaxWatches { // it subscribes without ever acknowledging
		sub.next.Ended = sub.next.Ended[1:]
	}
	sub.next.Ended = append(sub.next.Ended, t.ino)
	s.send(sub)
}

func (s *Service) send(sub *subscriber) {
	if sub.awaitsAck || len(sub.next.Batches)+len(sub.next.Ended) == 0 {
		return
	}
	s.p.Sessions.Send(sub.session, 0, 0, new(sub.next))
	sub.next = wire.WatchNotice{}
	sub.queuedBytes = 0
	sub.awaitsAck = true
}
