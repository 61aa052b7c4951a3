package wire

// Messages that enforce what a key may do.
const (
	TRefusal    Type = BaseCommon + 34
	TScopeQuery Type = BasePeer + 0xe0
	TScopeReply Type = BasePeer + 0xe1
)

func init() {
	Register[Refusal]()
	Register[ScopeQuery]()
	Register[ScopeReply]()
}

// Refusal answers a message that its sender may not send, if no reply of its own can say so.
type Refusal struct {
	_msgpack struct{} `msgpack:",as_array"`
	Reason   string
}

// ScopeQuery asks a rank where an inode lies relative to the path of a key.
type ScopeQuery struct {
	_msgpack struct{} `msgpack:",as_array"`
	ID       uint64
	Ino      Ino
	Path     string
	Hops     uint32 // ranks that were asked on the way here
}

// ScopeReply answers ScopeQuery.
type ScopeReply struct {
	_msgpack struct{} `msgpack:",as_array"`
	ID       uint64
	Position int32 // see confine.Position
	Mode     uint32
	UID, GID uint32
	HasACL   bool
}

// WireType implements Message.
func (*Refusal) WireType() Type { return TRefusal }

// WireType implements Message.
func (*ScopeQuery) WireType() Type { return TScopeQuery }

// WireType implements Message.
func (*ScopeReply) WireType() Type { return TScopeReply }

// FileTicket proves to OSDs that a rank has found a file within the path of a key.
type FileTicket struct {
	_msgpack struct{} `msgpack:",as_array"`
	MAC      [16]byte

	// While the CA is being replaced, a ticket also has the MAC that is valid afterwards.
	Next   [16]byte `wire:"optional,3"`
	NextCA uint64   `wire:"optional,3"` // the generation of that CA
}

// The first word of a live file's ticket is the key's id, which is a time and so lacks the top bit. For
// a file in a snapshot it is that bit, the snapshot, and the low bits of the id.
const (
	ticketKeyBits  = 27
	ticketSnapshot = 1 << 63
)

// TicketWord returns that word, or false if the snapshot's id is too large.
func (k KeyID) TicketWord(snap SnapID) (uint64, bool) {
	if snap == 0 {
		return uint64(k), true
	}
	return ticketSnapshot | uint64(snap)<<ticketKeyBits | uint64(k)%(1<<ticketKeyBits), snap < ticketSnapshot>>ticketKeyBits
}

// OwnsTicketWord reports whether TicketWord gives the word for some snapshot.
func (k KeyID) OwnsTicketWord(word uint64) bool {
	return word == uint64(k) || word >= ticketSnapshot && (word^uint64(k))%(1<<ticketKeyBits) == 0
}

// Restricted reports whether the key has a path, is read-only or squashes root. id may be nil.
func (id *Identity) Restricted() bool {
	return id != nil && (id.Path != "" || id.ReadOnly || id.RootSquash)
}

// Bind returns the instance with the key's id in the top 24 bits of its nonce. Daemons accept only
// such instances from a client key, so no key can use the sessions of another, and no daemon has
// to remember who opened them. id may be nil.
func (id *Identity) Bind(i Instance) Instance {
	const randomBits = 40
	if id != nil {
		i.Nonce = uint64(id.Key)<<randomBits | i.Nonce&(1<<randomBits-1)
	}
	return i
}

// Nobody is the user and the group as which a squashed root acts.
const Nobody = 65534

// SquashID maps the user or group id of root to Nobody.
func SquashID(id uint32) uint32 {
	if id == 0 {
		return Nobody
	}
	return id
}
