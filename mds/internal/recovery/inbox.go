package recovery

import (
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/wire"
)

// Limits of the messages that a recovering rank keeps for later. Beyond the second, only clients
// with little may add to them.
const (
	MaxHeldBytes     = 256 << 20 // of one client
	maxAllHeldBytes  = 1 << 30
	alwaysHeldBytes  = 1 << 20
	messageHeapBytes = 512 // what a message takes besides its encoding
)

// inbox holds the messages of clients during replay and rejoin. Afterwards a job handles them, and a
// client's new messages stay behind its old ones.
type inbox struct {
	queue    []heldMessage
	senders  map[uint64]*sender // by session id
	bytes    int
	draining bool
	scratch  []byte
}

// sender is what one transport has sent.
type sender struct {
	queued  int
	bytes   int  // also of what recovery keeps elsewhere
	dropped bool // its messages are ignored
}

type heldMessage struct {
	from   *sender
	bytes  int
	handle func()
}

func (b *inbox) sender(id uint64) *sender {
	if b.senders[id] == nil {
		if b.senders == nil {
			b.senders = map[uint64]*sender{}
		}
		b.senders[id] = &sender{}
	}
	return b.senders[id]
}

// reserve counts a message that is to be kept, and returns its size. It returns 0 beyond a limit.
func (b *inbox) reserve(id uint64, m wire.Message) (bytes int) {
	from := b.sender(id)
	encoded, err := wire.Append(b.scratch[:0], m)
	b.scratch, bytes = encoded, len(encoded)+messageHeapBytes
	if err != nil || from.bytes+bytes > MaxHeldBytes || b.bytes > maxAllHeldBytes && from.bytes > alwaysHeldBytes {
		return 0
	}
	from.bytes, b.bytes = from.bytes+bytes, b.bytes+bytes
	return bytes
}

// drop discards the queued messages of a sender.
func (b *inbox) drop(from *sender) {
	if from.queued > 0 {
		b.queue = slices.DeleteFunc(b.queue, func(m heldMessage) bool { return m.from == from })
	}
	b.bytes -= from.bytes
	*from = sender{dropped: true}
}

// disconnected forgets a transport. Its client repeats the messages over the next.
func (b *inbox) disconnected(id uint64) {
	if from := b.senders[id]; from != nil {
		b.drop(from)
		delete(b.senders, id)
	}
}

func (r *Recovery) inboxPaused() bool {
	return r.Env.State < clustermap.RankReconnect || r.window.rejoining
}

// Defers reports whether the next message of a client must be passed to Defer.
func (r *Recovery) Defers(id uint64) bool {
	from := r.inbox.senders[id]
	return r.inboxPaused() || from != nil && (from.queued > 0 || from.dropped)
}

// Defer calls handle when it is the turn of m. A client that exceeds the limit loses its transport.
func (r *Recovery) Defer(id uint64, m wire.Message, handle func()) {
	from := r.inbox.sender(id)
	if from.dropped {
		return
	}
	bytes := r.inbox.reserve(id, m)
	if bytes == 0 {
		r.Env.Warnf("session %x: disconnected: it has sent %d MiB that the recovering rank cannot handle yet",
			id, from.bytes>>20)
		r.inbox.drop(from)
		r.Sessions.Host.Hangup(id)
		return
	}
	from.queued++
	r.inbox.queue = append(r.inbox.queue, heldMessage{from, bytes, handle})
}

// drainInbox starts the job that handles the queued messages.
func (r *Recovery) drainInbox() {
	if b := &r.inbox; !b.draining {
		b.draining = true
		r.Env.Do(r.handleQueued)
	}
}

func (r *Recovery) handleQueued(turn env.Turn) (done bool) {
	b := &r.inbox
	for len(b.queue) > 0 && !r.inboxPaused() {
		if !turn.Next() {
			return false
		}
		m := b.queue[0]
		b.queue[0], b.queue = heldMessage{}, b.queue[1:]
		m.from.queued--
		m.from.bytes, b.bytes = m.from.bytes-m.bytes, b.bytes-m.bytes
		m.handle()
	}
	b.draining = false
	if len(b.queue) == 0 && !r.Running() {
		maps.DeleteFunc(b.senders, func(_ uint64, from *sender) bool { return !from.dropped })
		b.queue, b.scratch, b.bytes = nil, nil, 0
	}
	return true
}
