package wire

// TDaemonEnded continues the monitor conversation.
const TDaemonEnded Type = BaseMon + 0x20

func init() { Register[DaemonEnded]() }

// DaemonEnded reports that the process of an OSD or MDS is gone. The monitors cancel its leases, so
// only a sender with proof from the daemon's host may say this. Answered by MonReply.
type DaemonEnded struct {
	_msgpack struct{} `msgpack:",as_array"`
	Instance Instance
}

// WireType implements Message.
func (*DaemonEnded) WireType() Type { return TDaemonEnded }
