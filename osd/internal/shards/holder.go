// Package shards stores the shards that primaries have placed on this OSD
// (docs/internals/erasure.md). A shard never changes, so a holder needs no log and no lease.
//
// The shards of a pool are the objects of one hidden PG in the store, whatever PGs their objects
// belong to. A split therefore does not concern a holder.
package shards

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"strconv"

	"github.com/capstan-fs/capstan/osd/internal/env"
	"github.com/capstan-fs/capstan/osd/internal/object"
	"github.com/capstan-fs/capstan/osd/internal/sched"
	"github.com/capstan-fs/capstan/wire"
)

const (
	hiddenPool = 1 << 31
	CRCXattr   = "ec.crc" // only a complete shard has it
	idLen      = len("#0123456789abcdef0123456789abcdef")
	readBytes  = 256 << 10

	// Requests beyond these limits are dropped, and their senders repeat them. Clients' reads, their
	// writes and background work each have their own.
	maxRequests     = 1024
	maxRequestBytes = 256 << 20
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// PG returns the hidden PG with the shards of a pool.
func PG(pool uint32) wire.PGID { return wire.PGID{Pool: pool | hiddenPool} }

// PoolOf is the inverse of PG. It reports false for an ordinary PG.
func PoolOf(pg wire.PGID) (uint32, bool) { return pg.Pool &^ hiddenPool, pg.Pool&hiddenPool != 0 }

// Name is that of a shard's object in the store.
func Name(ref wire.ShardRef) string {
	return fmt.Sprintf("%s#%016x%016x", ref.Object, ref.ID.Interval, ref.ID.N)
}

// ParseName is the inverse of Name.
func ParseName(name string) (wire.ShardRef, bool) {
	at := len(name) - idLen
	if at < 1 || name[at] != '#' {
		return wire.ShardRef{}, false
	}
	interval, intervalErr := strconv.ParseUint(name[at+1:at+17], 16, 64)
	n, nErr := strconv.ParseUint(name[at+17:], 16, 64)
	return wire.ShardRef{Object: name[:at], ID: wire.Version{Interval: interval, N: n}}, intervalErr == nil && nErr == nil
}

// Deps is what a Holder uses.
type Deps struct {
	Store     object.Store
	Disk      *sched.Scheduler
	TakeSpace func(n uint64, put *wire.ShardPut) bool
	Buffer    func(n int) []byte
	// Submit hands changes to the store, which answers with Stored. Without changes and values it
	// removes the PG.
	Submit func(pg wire.PGID, changes []object.Change, meta []wire.KV, seq uint64)
}

// Holder serves the shards of one OSD.
type Holder struct {
	Deps
	// A seeded bug replaces these.
	ackPut   func(stored, ack func())
	maySweep func() bool
	badRange func(block wire.Extent) wire.Extent // what a bad block makes unusable

	env  *env.Env
	lane *sched.Lane

	requests            map[request]bool // that are being served
	clients, background load
	writes              load
	readers             map[readKey][]func(Bytes) // counted in clients
	submitted           uint64
	waiters             map[uint64][]func() // by transaction in flight
	sweeper             sweeper
	salvaged            map[uint32][]byte // by pool; see SalvagedKey
}

type request struct {
	from wire.OSDID
	seq  uint64
}

type load struct{ requests, bytes uint64 }

// New returns the holder of an OSD.
func New(e *env.Env, d Deps) *Holder {
	h := &Holder{Deps: d, env: e, requests: map[request]bool{}, waiters: map[uint64][]func(){}, readers: map[readKey][]func(Bytes){}}
	h.salvaged = map[uint32][]byte{}
	h.ackPut, h.maySweep = h.ackWhenDurable, h.hasRoomToSweep
	h.badRange = func(block wire.Extent) wire.Extent { return block }
	h.lane = d.Disk.NewShardLane(h.whenStored)
	return h
}

func (h *Holder) submit(pool uint32, changes []object.Change, meta ...wire.KV) {
	h.submitted++
	h.waiters[h.submitted] = nil
	h.Submit(PG(pool), changes, meta, h.submitted)
}

// whenStored calls then once the last transaction is durable.
func (h *Holder) whenStored(then func()) {
	if waiters, inFlight := h.waiters[h.submitted]; inFlight {
		h.waiters[h.submitted] = append(waiters, then)
	} else {
		then()
	}
}

// Stored says that a transaction is durable.
func (h *Holder) Stored(seq uint64) {
	waiters := h.waiters[seq]
	delete(h.waiters, seq)
	for _, then := range waiters {
		then()
	}
}

// admit returns the function that answers a request, or nil if it is a duplicate or beyond the limits.
func (h *Holder) admit(r request, l *load, bytes uint64) func(Bytes) {
	if h.requests[r] || l.requests >= maxRequests || l.bytes >= maxRequestBytes {
		return nil
	}
	h.requests[r] = true
	l.requests, l.bytes = l.requests+1, l.bytes+bytes
	return func(b Bytes) {
		delete(h.requests, r)
		l.requests, l.bytes = l.requests-1, l.bytes-bytes
		reply := &wire.ShardReply{Seq: r.seq, Status: b.Status, CRC: b.CRC, Salvaged: b.salvaged}
		if len(b.bad) > 0 {
			reply.Bad = &wire.BadRanges{List: b.bad}
		}
		if len(b.Data) > 0 {
			h.env.Out.SendSummed(r.from, reply, b.CRC, b.Data)
		} else {
			h.env.Out.Send(r.from, reply)
		}
	}
}

// ackWhenDurable calls stored and then ack, once the last transaction is durable (EC2).
func (h *Holder) ackWhenDurable(stored, ack func()) {
	h.whenStored(func() {
		stored()
		ack()
	})
}

func (h *Holder) storedCRC(pg wire.PGID, name string) (uint32, bool) {
	b, _ := h.Store.Xattr(pg, name, CRCXattr)
	if len(b) != 4 {
		return 0, false
	}
	return binary.LittleEndian.Uint32(b), true
}

// OnGet reads or checks a shard.
func (h *Holder) OnGet(from wire.OSDID, m *wire.ShardGet) {
	class, l := sched.Scrub, &h.background
	switch m.Use {
	case wire.ShardForClient:
		class, l = sched.Urgent, &h.clients
		h.Disk.ClientOp()
	case wire.ShardForCopy, wire.ShardForReadBack:
		class = sched.CopyRead
	}
	bytes := min(m.Len, wire.MaxObjectBytes)
	if m.Use == wire.ShardForStat {
		bytes = 0
	}
	answer := h.admit(request{from, m.Seq}, l, bytes)
	if answer == nil {
		return
	}
	read := func() {
		var b Bytes
		h.lane.Read(class, func() { b = h.read(m) }, func() {
			h.lane.Copied(uint64(len(b.Data)))
			b.salvaged = m.Use == wire.ShardForStat && h.needsAudit(wire.ObjectID{Pool: m.Pool, Name: m.Shard.Object})
			answer(b)
		})
	}
	if m.Use != wire.ShardForClient || m.Store != h.env.UUID {
		read()
		return
	}
	h.readForClient(readKey{m.Pool, m.Shard, m.Off, m.Len}, func(b Bytes) {
		if b.Status == wire.ShardCorrupt {
			read() // to find the good blocks
		} else {
			answer(b)
		}
	})
}

// read runs outside the core. It reads around bad blocks.
func (h *Holder) read(m *wire.ShardGet) Bytes {
	pg, name := PG(m.Pool), Name(m.Shard)
	h.Store.Prefetch(pg, name, nil)
	st, exists := h.Store.Stat(pg, name)
	switch {
	case !exists || m.Store != h.env.UUID:
		return Bytes{Status: wire.ShardMissing}
	case m.Off > st.Size || m.Len > st.Size-m.Off:
		return Bytes{Status: wire.ShardCorrupt}
	case m.Use == wire.ShardForStat:
		crc, _ := h.storedCRC(pg, name) // the primary compares it
		return Bytes{CRC: crc}
	}
	b := Bytes{Data: make([]byte, m.Len)}
	suspectEnd := uint64(0) // of the last large read that failed
	for at, end := m.Off, m.Off+m.Len; at < end; {
		step := uint64(readBytes)
		if at < suspectEnd {
			step = object.BlockBytes
		}
		next := min(at/step*step+step, end)
		part := b.Data[at-m.Off : next-m.Off]
		switch n, err := h.Store.Read(pg, name, at, part); {
		case err != nil && at >= suspectEnd:
			suspectEnd = next
			continue
		case err != nil:
			clear(part)
			b.Status = wire.ShardCorrupt
			b.bad = append(b.bad, h.badRange(wire.Extent{Off: at, Len: next - at}))
		case n < len(part): // deleted meanwhile
			return Bytes{Status: wire.ShardMissing}
		}
		at = next
	}
	b.CRC = crc32.Checksum(b.Data, castagnoli)
	if m.Use == wire.ShardForVerify || m.Use == wire.ShardForReadBack {
		b.Data = nil
	}
	return b
}

// OnDelete removes shards. If too much work waits, it leaves them to the sweep.
func (h *Holder) OnDelete(m *wire.ShardDelete) {
	if len(m.Shards) > wire.MaxShardRefs || h.background.requests >= maxRequests/2 {
		return
	}
	names := make([]string, len(m.Shards))
	for i, ref := range m.Shards {
		names[i] = Name(ref)
	}
	h.remove(m.Pool, names)
}

func (h *Holder) remove(pool uint32, names []string) {
	h.background.requests++
	h.lane.Write(sched.Deletion, func() {
		h.Store.AwaitRoom()
		for _, name := range names {
			h.Store.Prefetch(PG(pool), name, nil)
		}
	}, func() {
		h.background.requests--
		var changes []object.Change
		for _, name := range names {
			if _, exists := h.Store.Stat(PG(pool), name); exists {
				changes = append(changes, object.Change{Name: name, Remove: true})
			}
		}
		if len(changes) > 0 {
			h.submit(pool, changes)
		}
	})
}
