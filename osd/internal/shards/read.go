package shards

import (
	"hash/crc32"

	"github.com/capstan-fs/capstan/osd/internal/sched"
	"github.com/capstan-fs/capstan/wire"
)

// Reads for clients. Those of the same range share one access to the disk: while a holder is down,
// a client that reads ahead asks for the shards that its primary needs for decoding.

type readKey struct {
	pool     uint32
	shard    wire.ShardRef
	off, len uint64
}

// Bytes is the outcome of a read.
type Bytes struct {
	Status wire.ShardStatus
	Data   []byte // from Deps.Buffer
	CRC    uint32 // of Data
	Shared bool   // others got the same Data

	shardCRC uint32
	bad      []wire.Extent // see wire.ShardReply
	salvaged bool          // likewise
}

// ReadDirect reads a range that a primary has named to a client. Beyond the limits it refuses.
func (h *Holder) ReadDirect(obj wire.ObjectID, r wire.ShardRange, then func(Bytes)) {
	l := &h.clients
	if !h.env.IsSelf(r.Holder) || r.Len > wire.MaxOpData || l.requests >= maxRequests || l.bytes >= maxRequestBytes {
		then(Bytes{Status: wire.ShardRefused})
		return
	}
	l.requests, l.bytes = l.requests+1, l.bytes+r.Len
	h.readForClient(readKey{obj.Pool, wire.ShardRef{Object: obj.Name, ID: r.ID}, r.Off, r.Len}, func(b Bytes) {
		l.requests, l.bytes = l.requests-1, l.bytes-r.Len
		if b.Status == wire.ShardOK && b.shardCRC != r.CRC {
			b = Bytes{Status: wire.ShardCorrupt}
		}
		then(b)
	})
}

func (h *Holder) readForClient(k readKey, then func(Bytes)) {
	if h.readers[k] = append(h.readers[k], then); len(h.readers[k]) > 1 {
		return
	}
	var b Bytes
	began := h.env.Now
	h.lane.Read(sched.Urgent, func() { b = h.readRange(k) }, func() {
		h.Disk.ClientIO(sched.Read, began)
		readers := h.readers[k]
		delete(h.readers, k)
		b.Shared = len(readers) > 1
		for _, answer := range readers {
			answer(b)
		}
	})
}

// readRange runs outside the core, so the shard may be deleted at any point.
func (h *Holder) readRange(k readKey) Bytes {
	pg, name := PG(k.pool), Name(k.shard)
	h.Store.Prefetch(pg, name, nil)
	st, exists := h.Store.Stat(pg, name)
	shardCRC, summed := h.storedCRC(pg, name)
	if !exists || !summed || k.off >= st.Size || k.len == 0 || k.len > st.Size-k.off {
		return Bytes{Status: wire.ShardMissing}
	}
	data, later, err := h.Store.Start(pg, name, k.off, k.len, h.Buffer)
	crc := crc32.Checksum(data, castagnoli)
	if later != nil {
		data, crc, err = later.Fetch(h.Buffer)
	}
	if err != nil || uint64(len(data)) != k.len || k.len == st.Size && crc != shardCRC {
		return Bytes{Status: wire.ShardCorrupt}
	}
	return Bytes{Data: data, CRC: crc, shardCRC: shardCRC}
}
