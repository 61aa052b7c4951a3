package coder

import (
	"slices"

	"github.com/capstan-fs/capstan/internal/base/frames"
	"github.com/capstan-fs/capstan/internal/base/must"
	"github.com/capstan-fs/capstan/osd/internal/blockmap"
	"github.com/capstan-fs/capstan/osd/internal/sched"
	"github.com/capstan-fs/capstan/wire"
)

const (
	// maxDirectBytes limits the shards of one OSD's direct writes. Further writes are replicated.
	maxDirectBytes = 256 << 20
	// A holder that has stored nothing for so long is given up. One that is only busy gets
	// clientPatienceNs, because replicas would add to the load.
	silentHolderNs = 2 * second
)

// directLoad is what the direct writes of one OSD have in common.
type directLoad struct {
	bytes   uint64
	holders map[wire.OSDID]holderRecord // at most one for each OSD
}

// holderRecord is how a holder has served direct writes.
type holderRecord struct {
	storedAt int64
	pause    backoff
}

// DirectWrite stores the data of a client's write as a generation, before the write is logged.
// It ends with Logged, with Cancel or with the interval.
type DirectWrite struct {
	c     *Coder
	name  string
	m     *blockmap.Map
	state directState
	x     *exchange // nil until the shards are sent
	acked []bool    // by shard
	then  func()
}

type directState uint8

const (
	storing directState = iota
	stored
	ended
)

// WantsDirect reports whether a whole object of this size should bypass the replicas. A pool with a
// device class for its shards keeps new data on that of the replicas.
func (c *Coder) WantsDirect(size uint64) bool {
	return size >= c.Shared.DirectBytes && c.refresh() && c.basis.coding.On() && c.basis.coding.Class == "" &&
		c.costs().CodingSaves(size, size)
}

// WriteDirect begins to store the new content of an object, and calls then in a later step when the
// write is no longer Storing. If the holders cannot take it now, it has ended already. Messages may
// refer to data even after the end.
func (c *Coder) WriteDirect(name string, data []byte, then func()) *DirectWrite {
	load, code, size := &c.Shared.direct, c.code(), uint64(len(data))
	paused := func(id wire.OSDID) bool { return c.env.Now < load.holders[id].pause.until }
	if c.obstacle(encode) != "" || load.bytes >= maxDirectBytes || slices.ContainsFunc(c.wanted, paused) {
		return &DirectWrite{state: ended}
	}
	holders := c.nextHolders()
	w := &DirectWrite{c: c, name: name, then: then, acked: make([]bool, len(holders)),
		m: blockmap.New(c.newID(), code, size, []wire.Extent{{Len: size}})}
	for _, holder := range holders {
		w.m.Shards = append(w.m.Shards, blockmap.Shard{Holder: holder, ID: c.newID()})
	}
	c.direct = append(c.direct, w)
	load.bytes += w.bytes()

	// A stream must not wait for zstd. Data that is worth it is compressed once it has rested.
	e, samples, tried := &encoding{shared: c.Shared}, c.basis.coding.Compresses(), false
	c.Disk.Read(sched.Urgent, func() {
		tried = samples && !frames.PromisingBytes(data)
		padding := make([]byte, uint64(code.K)*code.ShardBytes(size)-size)
		e.encode(code, append(slices.Clip(data), padding...))
	}, func() {
		must.NoErr(e.err, "%v: encode %q", c.Set, name)
		if w.state == storing {
			w.m.Tried = tried
			w.send(e)
		}
	})
	return w
}

func (w *DirectWrite) bytes() uint64 { return uint64(len(w.m.Shards)) * w.m.ShardBytes() }

func (w *DirectWrite) send(e *encoding) {
	w.x = w.c.newExchange()
	w.x.poll, w.x.buffers = w.poll, e.buffers
	for i := range w.m.Shards {
		s := &w.m.Shards[i]
		s.CRC = e.crcs[i]
		w.x.ask(s.Holder, e.shards[i], func(seq uint64) wire.Message {
			return &wire.ShardPut{Seq: seq, Store: s.Holder.UUID, Pool: w.c.Set.PG.Pool,
				Shard: wire.ShardRef{Object: w.name, ID: s.ID}, CRC: s.CRC, ForClient: true}
		})
	}
}

func (w *DirectWrite) poll() {
	e, holders, failed := w.c.env, w.c.Shared.direct.holders, false
	for i, k := range w.x.calls {
		h := holders[k.to.ID]
		switch {
		case !w.c.reachable(k.to, w.m.Shards[i].ID):
			failed = true
		case w.acked[i]:
		case k.reply != nil && k.reply.Status == wire.ShardOK:
			w.acked[i], h.storedAt = true, e.Now
			if k.askedAt >= h.pause.until {
				h.pause = backoff{}
			}
		case k.reply != nil, e.Now-max(k.askedAt, h.storedAt) > silentHolderNs, w.x.age() > clientPatienceNs:
			failed = true
			if k.askedAt >= h.pause.until { // writes that fail together count once
				h.pause.fail(e.Now, maxPutPauseNs)
			}
		}
		holders[k.to.ID] = h
	}
	switch {
	case failed:
		w.Cancel()
	case slices.Contains(w.c.rules.awaited(w), false):
		return
	default:
		w.x.close()
		w.state = stored
	}
	w.then()
}

// Storing reports whether the write must still wait for the holders.
func (w *DirectWrite) Storing() bool { return w.state == storing }

// Map returns the block map to log, or nil if the data must go to the replicas.
func (w *DirectWrite) Map() *blockmap.Map {
	if w.state != stored || slices.ContainsFunc(w.m.Shards, func(s blockmap.Shard) bool { return !w.c.reachable(s.Holder, s.ID) }) {
		return nil
	}
	return w.m
}

// Logged says that an entry names the map, which from now on keeps the shards.
func (w *DirectWrite) Logged() { w.end() }

// Cancel deletes the shards, unless the write has ended.
func (w *DirectWrite) Cancel() {
	if w.state == ended {
		return
	}
	w.end()
	if w.x == nil {
		return
	}
	w.x.close()
	var garbage []placedShard
	for _, s := range w.m.Shards {
		garbage = append(garbage, placedShard{s.Holder, wire.ShardRef{Object: w.name, ID: s.ID}})
	}
	w.c.delete(garbage)
}

func (w *DirectWrite) end() {
	w.state = ended
	w.c.Shared.direct.bytes -= w.bytes()
	w.c.direct = slices.DeleteFunc(w.c.direct, func(other *DirectWrite) bool { return other == w })
}

// DirectWrites counts those that have not ended.
func (c *Coder) DirectWrites() int { return len(c.direct) }
