package wire

// TAwaitingSafe is the type of AwaitingSafe.
const TAwaitingSafe Type = BaseMDS + 0x2f

func init() { Register[AwaitingSafe]() }

// AwaitingSafe tells a rank that the client waits for its updates to become durable. Until then the
// rank may let those of a client with ClientAwaitingSafe gather for a larger journal write.
type AwaitingSafe struct {
	_msgpack struct{} `msgpack:",as_array"`
}

// WireType implements Message.
func (*AwaitingSafe) WireType() Type { return TAwaitingSafe }
