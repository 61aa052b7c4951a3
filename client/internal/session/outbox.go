package session

import (
	"fmt"
	"slices"
	"time"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/wire"
)

const (
	// linger is how long a message may wait for another one to leave with.
	linger = 10 * time.Millisecond
	// asyncBatch asynchronous requests leave without waiting for linger.
	asyncBatch = 32
	// releasesPerMessage keeps the rank's step short.
	releasesPerMessage = 256
)

// outbox has the messages for the link, in their order. They are encoded after the locks are
// released, by one sender at a time, for whom no other waits.
type outbox struct {
	queue, spare []outgoing
	urgent       bool // the link is to be flushed
	sending      bool
	timer        bool // FlushSoon has set one
	releases     []wire.ReleasedCap
}

type outgoing struct {
	tid uint64
	m   wire.Message
}

func (s *Session) setLink(l Link) (old Link) {
	s.mu.Lock()
	defer s.mu.Unlock()
	old, s.link, s.queue, s.urgent = s.link, l, nil, false
	s.window.newLink()
	return old
}

// enqueue needs mu. Without a link m is dropped: whoever needs it to arrive keeps it.
func (s *Session) enqueue(tid wire.Tid, m wire.Message, urgent bool) {
	if s.link != nil {
		s.queue = append(s.queue, outgoing{uint64(tid), m})
		s.wakeLink(urgent)
	}
}

// enqueueRequest queues a copy, because a replay changes the request.
func (s *Session) enqueueRequest(r *wire.Request, urgent bool) {
	sent := *r
	if r.Condition() != nil && r.Flags&wire.ReqReplay == 0 {
		sent.Op = wire.OpUnlinkUnused // which no older rank runs; a replay has passed the check
	}
	s.enqueue(r.Tid, &sent, urgent)
}

func (s *Session) wakeLink(urgent bool) {
	if urgent {
		s.urgent = true
		s.lingering.Store(0)
	}
	s.queued.Store(true)
	s.set.queued.Store(true)
}

// Send queues a message, which must not be changed afterwards. It leaves when the operation unlocks.
func (s *Session) Send(m wire.Message) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.enqueue(0, m, true)
}

// Flush hands the queue to the link, unless another goroutine is doing so.
func (s *Session) Flush() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for round := 0; !s.sending && s.link != nil && (len(s.queue) > 0 || s.urgent); round++ {
		if round == 4 { // no caller is to send for all others forever
			go s.Flush()
			return
		}
		link, batch, urgent := s.link, s.queue, s.urgent
		s.queue, s.spare, s.urgent, s.sending = s.spare, nil, false, true
		s.mu.Unlock()
		for _, q := range batch {
			s.trace("send", q.m)
			if err := link.Send(q.tid, q.m); err != nil {
				s.env.Log.Debug().Err(err).Int32("rank", int32(s.Rank)).Msg("send to rank")
			}
		}
		clear(batch)
		if urgent {
			link.Flush()
		}
		s.mu.Lock()
		s.spare, s.sending = batch[:0], false
	}
}

// FlushSoon lets the queued messages and releases leave when linger has passed.
func (s *Session) FlushSoon() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.flushSoon()
}

func (s *Session) flushSoon() {
	if s.timer || s.link == nil {
		return
	}
	s.timer = true
	time.AfterFunc(linger, func() {
		defer s.env.Begin(nil).End()
		s.mu.Lock()
		defer s.mu.Unlock()
		s.timer = false
		s.enqueueReleases(true)
		s.wakeLink(true)
	})
}

// Release queues the release of a cap, and returns how many are queued.
func (s *Session) Release(ino wire.Ino, id uint64, mseq, seq uint32) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.Lent(id) {
		return len(s.releases)
	}
	s.CapEnded(ino)
	s.releases = append(s.releases, wire.ReleasedCap{Ino: ino, CapID: id, Mseq: mseq, IssueSeq: seq})
	return len(s.releases)
}

// SendReleases sends those that are queued.
func (s *Session) SendReleases() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.enqueueReleases(true)
}

func (s *Session) enqueueReleases(urgent bool) {
	if s.IsOpen() {
		for some := range slices.Chunk(s.releases, releasesPerMessage) {
			s.enqueue(0, &wire.CapRelease{Caps: some}, urgent)
		}
		s.releases = nil
	}
}

func (s *Session) trace(direction string, m wire.Message) {
	if s.env.Log.GetLevel() <= zerolog.TraceLevel {
		s.env.Log.Trace().Int32("rank", int32(s.Rank)).Str(direction, fmt.Sprintf("%T%+v", m, m)).Msg("session")
	}
}
