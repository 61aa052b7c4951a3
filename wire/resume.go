package wire

// Messages with which a new process continues the session of a mount.
const (
	TSessionResume Type = BaseMDS + 0x28 + iota
	TSessionResumed
)

func init() {
	Register[SessionResume]()
	Register[SessionResumed]()
}

// Successor returns the instance of the process that follows i. Ranks find a session by the nonce,
// while a fence names the whole instance: so the session outlives the fence of i.
func (i Instance) Successor() Instance {
	i.Num++
	return i
}

// Precedes reports whether next is a direct or indirect successor of i.
func (i Instance) Precedes(next Instance) bool {
	return i.Kind == next.Kind && i.Nonce == next.Nonce && int32(next.Num-i.Num) > 0
}

// SessionResume gives a session and its file locks to a successor of its instance. The kernel caches
// no names or attributes any more, so the rank drops all leases and all caps but those listed.
type SessionResume struct {
	_msgpack struct{} `msgpack:",as_array"`
	Instance Instance
	Attempt  uint64 // differs for each link of each process
	Host     string
	Features ClientFeatures
	Clean    bool  // the predecessor flushed everything and needs no fence
	Open     []Ino // these files stay pinned
	Mapped   []Ino // of these, the ones that may have dirty pages: caps that exclude others stay
	InFlight []Tid // requests that the successor would repeat; lock waiters keep their places

	// DropsChanges says that the asynchronous requests that the predecessor had not sent are lost.
	DropsChanges bool `wire:"optional,7"`
	// Unflushed has the files whose buffered data or dirty attributes the successor has. Their write caps stay.
	Unflushed []Ino `wire:"optional,7"`
}

// SessionResumed answers SessionResume. Earlier messages were meant for the predecessor. If the
// session is known, a CapGrant for each remaining cap and then SessionOpened follow.
type SessionResumed struct {
	_msgpack struct{} `msgpack:",as_array"`
	Attempt  uint64
	Known    bool
	Kept     []Ino            // those of Mapped and Unflushed whose caps stayed
	Applied  []AppliedRequest // those of InFlight that took effect; the others never will
}

// AppliedRequest is a request that took effect, and the inode that it made or changed.
type AppliedRequest struct {
	_msgpack struct{} `msgpack:",as_array"`
	Tid      Tid
	Ino      Ino
}

// WireType implements Message.
func (*SessionResume) WireType() Type { return TSessionResume }

// WireType implements Message.
func (*SessionResumed) WireType() Type { return TSessionResumed }
