package wire

// Messages of subscriptions, which begin with OpWatch; see docs/internals/caps.md.
const (
	TWatchNotice Type = BaseMDS + 0x48
	TWatchUpdate Type = BaseMDS + 0x49
)

func init() {
	Register[WatchNotice]()
	Register[WatchUpdate]()
}

// MaxWatches limits the subscriptions of a client.
const MaxWatches = 1 << 16

// ChangeKinds is a set of things that have happened to a name.
type ChangeKinds uint8

// Kinds of changes, in the order in which those of one Change are reported.
const (
	ChangeCreated ChangeKinds = 1 << iota
	ChangeMovedTo
	ChangeWritten
	ChangeAttrs
	ChangeClosed // by the last writer of a host
	ChangeMovedFrom
	ChangeRemoved

	ChangeArrives = ChangeCreated | ChangeMovedTo
	ChangeDeparts = ChangeMovedFrom | ChangeRemoved
)

// Change concerns an entry of a watched directory or, without a Name, the watched inode itself.
type Change struct {
	_msgpack struct{} `msgpack:",as_array"`
	// Seq orders the changes of one rank. The two names of a rename have consecutive numbers, and a
	// change has the same number for a directory and for the inode.
	Seq         uint64
	Kinds       ChangeKinds
	Name        string
	Ino         Ino
	Type        uint32
	Fingerprint uint64 // of the attributes afterwards; 0: unknown
	Author      uint64 // a session, or 0
}

// Fingerprint is a hash of the attributes that watchers care about.
func (a *Attr) Fingerprint() uint64 {
	const typeMask, typeDir, prime = 0o170000, 0o040000, 0x100000001b3
	fields := []uint64{uint64(a.Mode), uint64(a.UID), uint64(a.GID),
		a.Size, uint64(a.Mtime.Sec), uint64(a.Mtime.Nsec), uint64(a.Ctime.Sec), uint64(a.Ctime.Nsec)}
	if a.Mode&typeMask == typeDir {
		fields = fields[:3] // the others follow its entries
	}
	var sum uint64
	for _, field := range fields {
		sum = (sum ^ sum>>32 ^ field) * prime
	}
	return sum
}

// ChangeList is what a ChangeBatch encodes.
type ChangeList struct {
	_msgpack struct{} `msgpack:",as_array"`
	Changes  []Change
}

// ChangeBatch has the durable changes of one watched inode. A rank encodes them once for all subscribers.
type ChangeBatch struct {
	_msgpack struct{} `msgpack:",as_array"`
	Watched  Ino
	Encoded  []byte
}

// WatchNotice goes to a subscriber. The next one waits for its acknowledgement.
type WatchNotice struct {
	_msgpack struct{} `msgpack:",as_array"`
	Batches  []ChangeBatch
	Ended    []Ino // subscriptions that may have missed changes after those
}

// WatchUpdate acknowledges a WatchNotice, cancels subscriptions, or both.
type WatchUpdate struct {
	_msgpack struct{} `msgpack:",as_array"`
	Ack      bool
	Cancel   []Ino
}

// WireType implements Message.
func (*WatchNotice) WireType() Type { return TWatchNotice }

// WireType implements Message.
func (*WatchUpdate) WireType() Type { return TWatchUpdate }
