package wire

// TOSDNote continues the monitor conversation.
const TOSDNote Type = BaseMon + 0x21

func init() { Register[OSDNote]() }

// OSDNote says where an OSD runs, or why it does not, for health to show. Only Refuses changes a map.
// Answered by MonReply.
type OSDNote struct {
	_msgpack struct{} `msgpack:",as_array"`
	ID       OSDID
	Instance Instance // zero: a start has failed
	Host     string   // empty: as before
	Device   string   // or directory; likewise
	Reason   string   // why the instance ended or the start failed; empty: it runs

	// Refuses says that the start has failed because the monitors' map lacks this.
	Refuses *SeenInMap `wire:"optional,7"`
}

// SeenInMap is an epoch of the OSDMap, or an interval of a PG, that an OSD has seen.
type SeenInMap struct {
	_msgpack struct{} `msgpack:",as_array"`
	Epoch    Epoch
	PG       PGID
	Interval uint64
	MadeBy   uint64 // the leadership that has made Epoch; 0: unknown
}

// WireType implements Message.
func (*OSDNote) WireType() Type { return TOSDNote }
