package wire

// Messages between the primary of an erasure-coded object and the OSDs that hold its shards
// (docs/internals/erasure.md). All of them may be lost, repeated or late.
const (
	TShardPut Type = BaseOSD + 0x50 + iota
	TShardGet
	TShardReply
	TShardQuery
	TShardDelete
	TShardsAudited
)

func init() {
	Register[ShardPut]()
	Register[ShardGet]()
	Register[ShardReply]()
	Register[ShardQuery]()
	Register[ShardDelete]()
	Register[ShardsAudited]()
}

// MaxShardRefs limits the shards in a ShardQuery or ShardDelete.
const MaxShardRefs = 256

// BackgroundFillPct is how far work that can wait may fill a store: moving data, and encoding it.
const BackgroundFillPct = 90

// LastWritablePct is how far a repair may fill a store. One percent more would stop the writes of all clients.
const LastWritablePct = 94

// ShardRef names one stored copy of a shard. The ID is the interval of the primary that placed it
// and a counter. It is never used again, not even for the same bytes.
type ShardRef struct {
	_msgpack struct{} `msgpack:",as_array"`
	Object   string
	ID       Version
}

// ShardRange is a part of a stored shard, which a client reads from its holder.
type ShardRange struct {
	_msgpack struct{} `msgpack:",as_array"`
	Holder   Member
	ID       Version
	CRC      uint32 // of the whole shard
	Off, Len uint64
}

// ShardPut stores the frame's data as a shard. The reply follows once it is durable.
type ShardPut struct {
	_msgpack struct{} `msgpack:",as_array"`
	Seq      uint64
	Store    UUID // of the holder
	Pool     uint32
	Shard    ShardRef
	CRC      uint32
	// ForClient says that a write waits for it, and will be replicated if it is refused.
	ForClient bool `wire:"optional,3"`
	// FillLimit, unless 0, has the holder refuse the shard if its store would be fuller, in percent.
	FillLimit uint8 `wire:"optional,7"`
}

// ShardUse says why a shard is read, which decides its priority and the answer.
type ShardUse uint8

// The uses.
const (
	ShardForClient ShardUse = iota // the bytes, at once
	ShardForCopy                   // the bytes, at the pace of recovery
	ShardForStat                   // the CRC that came with the shard
	ShardForVerify                 // the CRC of the bytes on the disk
	// ShardForReadBack is ShardForVerify at the pace of recovery. A holder below Level7 also sends the bytes.
	ShardForReadBack
)

// ShardGet reads a range of a shard.
type ShardGet struct {
	_msgpack struct{} `msgpack:",as_array"`
	Seq      uint64
	Store    UUID
	Pool     uint32
	Shard    ShardRef
	Off, Len uint64
	Use      ShardUse
}

// ShardStatus is the outcome of a ShardPut or ShardGet.
type ShardStatus uint8

// The outcomes.
const (
	ShardOK      ShardStatus = iota
	ShardMissing             // this store does not have it
	ShardCorrupt             // the range cannot be read
	ShardRefused             // no room, or a request that makes no sense
)

// ShardReply answers ShardPut and ShardGet. The bytes are the frame's data.
type ShardReply struct {
	_msgpack struct{} `msgpack:",as_array"`
	Seq      uint64
	Status   ShardStatus
	CRC      uint32
	// Bad, with ShardCorrupt, lists the unreadable bytes of the range, by their offsets in the shard.
	// The data has zeros in their place. If Bad is empty, none of the shard can be trusted.
	Bad *BadRanges `wire:"optional,6"`
	// Salvaged, in the answer to ShardForStat, says that the store may have lost any shard of the
	// object's PG. ShardsAudited ends that.
	Salvaged bool `wire:"optional,7"`
}

// BadRanges is a list behind a pointer, so that ShardReply stays comparable.
type BadRanges struct {
	_msgpack struct{} `msgpack:",as_array"`
	List     []Extent
}

// All returns the list, which is empty for nil.
func (b *BadRanges) All() []Extent {
	if b == nil {
		return nil
	}
	return b.List
}

// ShardQuery tells a primary of shards that the sender holds. The primary answers with a
// ShardDelete if some of them are garbage.
type ShardQuery struct {
	_msgpack struct{} `msgpack:",as_array"`
	PG       PGID
	Shards   []ShardRef
}

// ShardDelete names shards that no object will ever need again.
type ShardDelete struct {
	_msgpack struct{} `msgpack:",as_array"`
	Pool     uint32
	Shards   []ShardRef
}

// ShardsAudited tells a holder that has said Salvaged that it lacks no shard of the PG any more.
type ShardsAudited struct {
	_msgpack struct{} `msgpack:",as_array"`
	PG       PGID
	Holder   Instance // that was audited
}

// CodingStat is what a primary reports of the erasure-coded objects of a PG.
type CodingStat struct {
	_msgpack struct{} `msgpack:",as_array"`
	// Counted is false while a new primary still counts, and the other fields are then too low. It is
	// also false until a restarted holder has shown that it still has its shards.
	Counted      bool   `json:"counted"`
	Objects      uint64 `json:"objects"`
	Bytes        uint64 `json:"bytes"`         // of data that only shards hold
	ShardBytes   uint64 `json:"shard_bytes"`   // on all holders together
	WaitingBytes uint64 `json:"waiting_bytes"` // of data that is still to be encoded or decoded

	Degraded  uint64 `json:"degraded"`  // objects with a shard that is down, gone or corrupt
	Misplaced uint64 `json:"misplaced"` // objects with a shard that should be on another OSD
	Lost      uint64 `json:"lost"`      // objects with fewer than k shards that may come back

	LostNames []string `json:"lost_names,omitempty"` // the first of those

	// How many more OSDs, and how many failure domains, the least protected object can lose. They
	// are negative if it cannot be read now, and mean nothing without objects.
	SpareOSDs    int32 `json:"spare_osds"`
	SpareDomains int32 `json:"spare_domains"`

	Holders []OSDID `json:"holders"`         // that have shards, or would get new ones
	Waits   string  `json:"waits,omitempty"` // why nothing is encoded, decoded or moved

	// The part of Bytes that is compressed, and how much more room it would take otherwise.
	CompressedBytes   uint64 `json:"compressed_bytes,omitempty" wire:"optional,4"`
	CompressionSaving uint64 `json:"compression_saved_bytes,omitempty" wire:"optional,4"`
}

// WireType implements Message.
func (*ShardPut) WireType() Type { return TShardPut }

// WireType implements Message.
func (*ShardGet) WireType() Type { return TShardGet }

// WireType implements Message.
func (*ShardReply) WireType() Type { return TShardReply }

// WireType implements Message.
func (*ShardQuery) WireType() Type { return TShardQuery }

// WireType implements Message.
func (*ShardDelete) WireType() Type { return TShardDelete }

// WireType implements Message.
func (*ShardsAudited) WireType() Type { return TShardsAudited }
