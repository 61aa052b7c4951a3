package wire

func init() {
	Register[LockProbe]()
	Register[LockProbeAck]()
}

// LockProbe asks a client to drop the locks on Ino of files that are closed already. The kernel
// reports the last close of a file asynchronously, so a lock may outlive close() by a moment.
type LockProbe struct {
	_msgpack struct{} `msgpack:",as_array"`
	Ino      Ino
	Seq      uint64
}

// LockProbeAck follows the unlock requests that the LockProbe of the same Seq has brought about.
type LockProbeAck struct {
	_msgpack struct{} `msgpack:",as_array"`
	Seq      uint64
}

// WireType implements Message.
func (*LockProbe) WireType() Type { return TLockProbe }

// WireType implements Message.
func (*LockProbeAck) WireType() Type { return TLockProbeAck }
