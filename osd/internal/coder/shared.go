package coder

import (
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

// maxTasks limits the tasks of one OSD. Each holds up to three times its object in memory, and six
// times while it compresses.
const maxTasks = 4

// Shared is what the coders of one OSD have in common.
type Shared struct {
	// RestNs is how long an object must go unwritten before it is encoded.
	RestNs int64
	// ReadBackNs is how long the new copy of a sound shard lies on its holder before it is read back.
	ReadBackNs int64
	// MinBytes is the size below which objects stay replicated.
	MinBytes uint64
	// DirectBytes is the size from which whole objects are encoded as they are written.
	DirectBytes uint64
	// FrameBytes is the size of the frames of new compressed generations.
	FrameBytes uint32
	// Computing is called outside the core, before a job that keeps a processor busy.
	Computing func()

	direct directLoad
	buffer func(n int) []byte

	lastSeq uint64
	calls   map[uint64]*call

	running int
	waiting []*Coder // for a turn, oldest first
	serving bool
}

// NewShared returns the state of one run of an OSD. Its requests are numbered from nonce on, so
// that a reply to an earlier run matches none of them. Buffer allocates what Output.Free takes back,
// and is called outside the core.
func NewShared(nonce uint64, buffer func(n int) []byte) *Shared {
	return &Shared{lastSeq: nonce, buffer: buffer, calls: map[uint64]*call{},
		direct: directLoad{holders: map[wire.OSDID]holderRecord{}}}
}

// OnReply takes a holder's answer.
func (s *Shared) OnReply(from wire.OSDID, m *wire.ShardReply, data []byte) {
	if k := s.calls[m.Seq]; k != nil && k.to.ID == from {
		delete(s.calls, m.Seq)
		k.reply, k.data = m, data
		k.exchange.poll()
	}
}

func (s *Shared) withdraw(c *Coder) {
	s.waiting = slices.DeleteFunc(s.waiting, func(w *Coder) bool { return w == c })
}

// Serve starts tasks for the coders that wait, those with the least protected data first.
func (s *Shared) Serve() {
	if s.serving {
		return
	}
	s.serving = true
	for s.running < maxTasks && len(s.waiting) > 0 {
		c := slices.MinFunc(s.waiting, func(a, b *Coder) int { return a.urgency() - b.urgency() })
		s.withdraw(c)
		c.beginTask()
	}
	s.serving = false
}
