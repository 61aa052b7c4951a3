package wire

// TOSDGoodbye is the type of OSDGoodbye.
const TOSDGoodbye Type = BaseOSD + 0x48

// FeatureGoodbye in an OSD's Hello says that it takes OSDGoodbye.
const FeatureGoodbye uint64 = 1 << 41

func init() { Register[OSDGoodbye]() }

// OSDGoodbye is a client's last message on a connection, which the OSD echoes. The client has
// the results of all operations up to Answered, and no copy of one is still in the network. So the
// OSD may forget those results.
type OSDGoodbye struct {
	_msgpack struct{} `msgpack:",as_array"`
	Answered Tid
}

// WireType implements Message.
func (*OSDGoodbye) WireType() Type { return TOSDGoodbye }
