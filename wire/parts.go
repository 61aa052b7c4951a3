package wire

// The conversation of ranks about a directory of which they have parts (mds/internal/replica).
const (
	TPartAsk Type = BasePeer + 0x90 + iota
	TPartSays
)

func init() {
	Register[PartAsk]()
	Register[PartSays]()
}

// PartAsk says that a directory has changed: a part of it is to follow.
type PartAsk struct {
	_msgpack struct{} `msgpack:",as_array"`
	Ino      Ino      // the part's
	Seq      uint64   // repeated by the answer
	Set      *PartAttrs
}

// PartAttrs is what new names in a directory inherit; and its time, when somebody has set that.
type PartAttrs struct {
	_msgpack struct{} `msgpack:",as_array"`
	Mode     uint32
	UID, GID uint32
	Xattrs   []KV
	SetMtime bool
	Mtime    Time
}

// PartSays answers a PartAsk. Errno: the part is not here.
type PartSays struct {
	_msgpack struct{} `msgpack:",as_array"`
	Ino      Ino
	Seq      uint64
	Errno    uint32
}

// WireVersion is 2 since counts are said with copies.
func (*PartSays) WireVersion() byte { return 2 }

// WireType implements Message.
func (*PartAsk) WireType() Type  { return TPartAsk }
func (*PartSays) WireType() Type { return TPartSays }
