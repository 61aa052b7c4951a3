package wire

// The conversation about directories above (docs/internals/ranks.md, level 1 of DirLock): a rank that has a directory of a tree has a replica
// of each one above it that is another rank's. Replicas have no contents: they say where a directory is, and what it decides for what lies
// below. A replica is known by the directory and a number, which rises over the lives of its giver: what is said of another one means nothing.
const (
	TDiscover Type = BasePeer + 0xc0 + iota
	TReplica
	TReplicaSays
)

func init() {
	Register[Discover]()
	Register[Replica]()
	Register[ReplicaSays]()
}

// Discover asks for a replica of a directory.
type Discover struct {
	_msgpack struct{} `msgpack:",as_array"`
	Ino      Ino
	Ask      uint64 // which question it is: the answer to an older one may be on its way
}

// Replica is the giver's side: a word of package locker, or without one the beginning of a replica, in a state by its name. Upper comes
// with whatever makes it readable. Over: it is one no more, and may be asked for again.
type Replica struct {
	_msgpack struct{} `msgpack:",as_array"`
	Ino      Ino
	ID       uint64 // 0: there is none …
	At       int32  // … since the directory is that rank's, + 1
	Ask      uint64 // of these two: the question that it answers
	Word     uint8
	State    string
	Over     bool
	Upper    *Upper
}

// Upper is what others know of a directory.
type Upper struct {
	_msgpack struct{} `msgpack:",as_array"`
	Up       Ino      // the one above; 0: it is the root
	Name     string   // … its name there
	At       Rank     // … who has that, or had it lately
	Pin      int32    // rank + 1 that it is pinned to; 0: none
	Rules    []KV     // its rules for directories below (ceph.dir.pin.distributed, .random)
}

// ReplicaSays is the side of who has a replica: a word of package locker. Over: it does not need it any more, or what was said of it
// makes no sense to it.
type ReplicaSays struct {
	_msgpack struct{} `msgpack:",as_array"`
	Ino      Ino
	ID       uint64
	Word     uint8
	Over     bool
}

// WireType implements Message, as do the methods below.
func (*Discover) WireType() Type    { return TDiscover }
func (*Replica) WireType() Type     { return TReplica }
func (*ReplicaSays) WireType() Type { return TReplicaSays }
