package wire

// TOSDNote continues the monitor conversation.
const TOSDNote Type = BaseMon + 0x21

func init() { Register[OSDNote]() }

// OSDNote says where an OSD runs, or why it does not, for health to show. It changes no map.
// Answered by MonReply.
type OSDNote struct {
	_msgpack struct{} `msgpack:",as_array"`
	ID       OSDID
	Instance Instance // zero: a start has failed
	Host     string   // empty: as before
	Device   string   // or directory; likewise
	Reason   string   // why the instance ended or the start failed; empty: it runs
}

// WireType implements Message.
func (*OSDNote) WireType() Type { return TOSDNote }
