package wire

import "time"

// TChangeApplied is the type of ChangeApplied.
const TChangeApplied Type = BaseMDS + 0x4c

// MaxChangeHold is how long a rank keeps the locks of a request with ReqHold after its reply. It is
// also the longest timeout that a mount gives a name.
const MaxChangeHold = time.Second

func init() { Register[ChangeApplied]() }

// ChangeApplied follows a reply with Held to a request with ReqHold. The client's kernel no longer
// shows the old names, so the rank may show the change to others.
type ChangeApplied struct {
	_msgpack struct{} `msgpack:",as_array"`
	Tid      Tid
}

// WireType implements Message.
func (*ChangeApplied) WireType() Type { return TChangeApplied }
