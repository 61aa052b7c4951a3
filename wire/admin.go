package wire

// Admin commands over the network. A tool sends them to a daemon. The reply has their tid.
const (
	TAdminCommand Type = BaseCommon + 24 + iota
	TAdminReply
)

func init() {
	Register[AdminCommand]()
	Register[AdminReply]()
}

// AdminCommand runs a command of the receiver's admin socket.
type AdminCommand struct {
	_msgpack struct{} `msgpack:",as_array"`
	Cmd      string
	Args     []byte // JSON; may be empty
}

// AdminReply answers AdminCommand. The result is JSON in the frame's data.
type AdminReply struct {
	_msgpack struct{} `msgpack:",as_array"`
	Error    string
	More     bool // the result continues in the next AdminReply
}

// WireType implements Message.
func (*AdminCommand) WireType() Type { return TAdminCommand }

// WireType implements Message.
func (*AdminReply) WireType() Type { return TAdminReply }
