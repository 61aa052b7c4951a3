package wire

func init() {
	Register[LocksRecall]()
	Register[LocksReturn]()
}

// MaxDelegatedLocks limits the ranges that a client holds on a file whose locks are delegated to it.
const MaxDelegatedLocks = 64

// LockTermNs is how long a delegation lasts, from when the client asked for the lock that brought it.
const LockTermNs = 2e9

// LocksRecall ends the delegation that came with the grant of Ticket. See Reply.LocksDelegated.
type LocksRecall struct {
	_msgpack struct{} `msgpack:",as_array"`
	Ino      Ino
	Ticket   uint64
}

// LocksReturn gives such a delegation back, with all locks that the client now holds on the file.
type LocksReturn struct {
	_msgpack struct{} `msgpack:",as_array"`
	Ino      Ino
	Ticket   uint64
	Locks    []FileLock
}

// WireType implements Message.
func (*LocksRecall) WireType() Type { return TLocksRecall }

// WireType implements Message.
func (*LocksReturn) WireType() Type { return TLocksReturn }
