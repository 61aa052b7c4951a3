package wire

// The conversation of ranks about circles of waiting for file locks (mds/internal/deadlock). Nothing here is kept or
// said again: who hears no answer looks again a little later.
const (
	TLocksAsk Type = BasePeer + 0x80 + iota
	TLocksSaid
)

func init() {
	Register[LocksAsk]()
	Register[LocksSaid]()
}

// LocksAsk asks which of these owners wait for an fcntl lock at the receiver.
type LocksAsk struct {
	_msgpack struct{} `msgpack:",as_array"`
	Look     uint64   // repeated by the answer
	Circle   bool     // somebody of them waits in one, as it seems
	Owners   []LockOwner
}

// MaxLockOwners bounds the owners of a question, MaxLockGrants the grants of its answer.
const (
	MaxLockOwners = 1000
	MaxLockGrants = 20_000
)

// LocksSaid answers it with those that do.
type LocksSaid struct {
	_msgpack struct{} `msgpack:",as_array"`
	Look     uint64
	Waits    []LockWait
}

// LockOwner is who holds and awaits file locks: a session, and the kernel's token within it. It is the same at all
// ranks.
type LockOwner struct {
	_msgpack struct{} `msgpack:",as_array"`
	Client   uint64
	Token    uint64
}

// LockWait is a request that is queued, since when by its rank's clock, and the grants that must go first. Owner and
// Ticket, its place in the queue, name it for as long as it waits.
type LockWait struct {
	_msgpack struct{} `msgpack:",as_array"`
	Owner    LockOwner
	Ticket   uint64
	Since    Time
	Behind   []LockGrant
}

// LockGrant is a lock that is held; its ticket is another one after any change of it.
type LockGrant struct {
	_msgpack struct{} `msgpack:",as_array"`
	Owner    LockOwner
	Ticket   uint64
}

// WireType implements Message, as does the method below.
func (*LocksAsk) WireType() Type  { return TLocksAsk }
func (*LocksSaid) WireType() Type { return TLocksSaid }
