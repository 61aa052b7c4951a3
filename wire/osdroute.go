package wire

// TOSDRoute is the type of OSDRoute.
const TOSDRoute Type = BaseOSD + 0x49

func init() { Register[OSDRoute]() }

// OSDRoute tells another OSD the sender's address on the replication network. It is sent over the
// public network. On the replication network it is a probe, which carries data and is echoed without.
type OSDRoute struct {
	_msgpack struct{} `msgpack:",as_array"`
	Addr     string   // empty: none
	Failed   bool     // the sender has just lost its route to the receiver
}

// WireType implements Message.
func (*OSDRoute) WireType() Type { return TOSDRoute }
