package shards

import (
	"encoding/binary"
	"hash/crc32"

	"github.com/capstan-fs/capstan/osd/internal/object"
	"github.com/capstan-fs/capstan/osd/internal/sched"
	"github.com/capstan-fs/capstan/wire"
)

// A shard that no client waits for is written in steps, because clients' commits queue behind each. The
// last step adds the checksum. No block map names the shard before that (EC2), so one that a crash has
// left incomplete is garbage like any other.

// put is a ShardPut in progress.
type put struct {
	*wire.ShardPut
	pg      wire.PGID
	name    string
	data    []byte
	sums    []uint32
	class   sched.Class
	began   int64
	answer  func(Bytes)
	intact  bool
	written int
}

// OnPut stores a shard.
func (h *Holder) OnPut(from wire.OSDID, m *wire.ShardPut, data []byte, sums []uint32) {
	p := &put{ShardPut: m, pg: PG(m.Pool), name: Name(m.Shard), data: data, sums: sums, class: sched.CopyWrite, began: h.env.Now}
	l := &h.background
	if m.ForClient {
		p.class, l = sched.Urgent, &h.writes
		h.Disk.ClientOp()
	}
	if p.answer = h.admit(request{from, m.Seq}, l, uint64(len(data))); p.answer == nil {
		return
	}
	h.lane.Write(p.class, func() {
		h.prepare(p)
		p.intact = crc32.Checksum(data, castagnoli) == m.CRC
	}, func() { h.writeStep(p) })
}

// prepare runs outside the core.
func (h *Holder) prepare(p *put) {
	h.Store.AwaitRoom()
	h.Store.Prefetch(p.pg, p.name, nil)
}

// mayWrite reports whether the next step may follow what the store has.
func (h *Holder) mayWrite(p *put) bool {
	crc, complete := h.storedCRC(p.pg, p.name)
	st, _ := h.Store.Stat(p.pg, p.name)
	wellFormed := p.intact && len(p.data) > 0 && len(p.data) <= wire.MaxObjectBytes
	differs := complete && crc != p.CRC // EC1
	misdirected := p.Store != h.env.UUID || h.env.Map.PoolGone(p.Pool)
	deletedMeanwhile := st.Size < uint64(p.written)
	return wellFormed && !differs && !misdirected && !deletedMeanwhile
}

// nextStep returns the change that writes the next bytes, and their number. A shard that is there
// already is replaced at once, since a map may name it.
func (h *Holder) nextStep(p *put) (object.Change, int) {
	part := p.data[p.written:]
	if _, complete := h.storedCRC(p.pg, p.name); !complete && !p.ForClient {
		part = part[:min(len(part), h.Disk.StepBytes(len(p.data)))]
	}
	c := object.Change{Name: p.name, Version: p.Shard.ID, Replace: len(part) == len(p.data)}
	c.Muts = []wire.ObjOp{{Kind: wire.ObjWrite, Off: uint64(p.written), Data: part, DataLen: uint32(len(part))}}
	wire.CutSums(c.Muts, p.written, p.sums)
	if p.written+len(part) == len(p.data) {
		crc := binary.LittleEndian.AppendUint32(nil, p.CRC)
		c.Muts = append(c.Muts, wire.ObjOp{Kind: wire.ObjSetXattr, Key: CRCXattr, Data: crc, DataLen: 4})
	}
	return c, len(part)
}

func (h *Holder) writeStep(p *put) {
	c, n := h.nextStep(p)
	if !h.mayWrite(p) || !h.TakeSpace(object.Growth(c.Muts), p.ShardPut) {
		p.answer(Bytes{Status: wire.ShardRefused})
		return
	}
	h.sweeper.add(p.Pool)
	h.submit(p.Pool, []object.Change{c})
	p.written += n
	submitted := h.env.Now
	h.whenStored(func() { h.Disk.Stepped(n, submitted) })
	if p.written < len(p.data) {
		h.whenStored(func() { h.lane.WriteOn(p.class, func() { h.prepare(p) }, func() { h.writeStep(p) }) })
		return
	}
	stored := func() {
		if p.ForClient {
			h.Disk.ClientIO(sched.Commit, p.began)
		}
		h.env.Out.Free(p.data)
	}
	h.ackPut(stored, func() { p.answer(Bytes{Status: wire.ShardOK, CRC: p.CRC}) })
}
