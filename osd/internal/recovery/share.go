package recovery

import (
	"slices"

	"github.com/capstan-fs/capstan/osd/internal/env"
	"github.com/capstan-fs/capstan/osd/internal/object"
	"github.com/capstan-fs/capstan/wire"
)

const (
	idleNs    = 5e9      // without client operations for so long, the rate does not apply
	copyBurst = 16 << 20 // the most bytes between two ticks
	copyFee   = 16 << 10 // the cost of an object beside its bytes
	maxAhead  = 2        // objects that are read outside the core at a time
)

// Share limits the copies that one OSD sends while clients are active. Learners take turns.
type Share struct {
	env       *env.Env
	rate      int64
	aheadFrom uint64
	fetch     func(l object.Later, done func(data []byte, crc uint32))

	queue              []*target
	left               int64
	filledAt, clientAt int64
	reading            int
}

// NewShare allows rate bytes a second. Objects of at least aheadFrom bytes are read by fetch.
func NewShare(e *env.Env, rate int64, aheadFrom int, fetch func(object.Later, func([]byte, uint32))) *Share {
	return &Share{env: e, rate: rate, aheadFrom: uint64(aheadFrom), fetch: fetch, left: copyBurst,
		filledAt: e.Now, clientAt: e.Now - idleNs}
}

// SetRate changes the rate.
func (s *Share) SetRate(rate int64) { s.rate = rate }

// ClientActive records a client's operation.
func (s *Share) ClientActive() { s.clientAt = s.env.Now }

// Tick adds the bytes that the time since the last tick allows.
func (s *Share) Tick() {
	limit, now := int64(copyBurst), s.env.Now
	if s.rate > 0 && now-s.clientAt < idleNs {
		add := int64(float64(s.rate) * float64(min(now-s.filledAt, 1e9)) / 1e9)
		limit = min(s.left+add, max(s.rate/4, 1), copyBurst)
	}
	s.left, s.filledAt = limit, now
	s.serve()
}

func (s *Share) serve() {
	for len(s.queue) > 0 && s.left > 0 && s.reading < maxAhead {
		t := s.queue[0]
		s.queue = s.queue[1:]
		if t.source.Set.Peer(t.peer.ID) != t.peer || len(t.wanted) > 0 && s.readAhead(t) {
			continue
		}
		if len(t.wanted) > 0 {
			s.left -= int64(t.source.sendNext(t)) + copyFee
		}
		if len(t.wanted) == 0 {
			t.wanted = nil
			continue
		}
		s.queue = append(s.queue, t)
	}
}

// readAhead is the data of an object that was read outside the core.
type readAhead struct {
	name    string
	version wire.Version
	done    bool
	data    []byte
	crc     uint32
}

// readAhead reports whether the target's next object is being read. It then returns to the queue.
func (s *Share) readAhead(t *target) bool {
	name := t.wanted[0]
	if t.after != "" || t.ahead != nil && t.ahead.name == name {
		return t.ahead != nil && !t.ahead.done
	}
	st, ok := t.source.Objects.Stat(name)
	if !ok || st.Size < s.aheadFrom || st.Size > wire.MaxOpData {
		return false
	}
	b, later, err := t.source.Objects.Start(name, st.Size)
	if err != nil || later == nil {
		if len(b) > 0 {
			s.env.Out.Free(b)
		}
		return false
	}
	a := &readAhead{name: name, version: st.Version}
	t.ahead = a
	s.reading++
	s.fetch(later, func(data []byte, crc uint32) {
		s.reading--
		a.done, a.data, a.crc = true, data, crc
		s.queue = slices.Insert(s.queue, 0, t)
		s.serve()
	})
	return true
}

// fill gives a copy the data, if that is still current.
func (a *readAhead) fill(c *wire.ObjCopy) bool {
	if a == nil || a.name != c.Name || a.version != c.Version || uint64(len(a.data)) != c.Size ||
		len(c.Extents) != 1 || c.Extents[0] != (wire.Extent{Len: c.Size}) {
		return false
	}
	c.Data = a.data
	return true
}
