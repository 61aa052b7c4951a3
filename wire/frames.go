package wire

// FrameTable describes data that is compressed in frames (docs/formats.md).
type FrameTable struct {
	_msgpack   struct{} `msgpack:",as_array"`
	FrameBytes uint32   // plain bytes in each frame but the last
	PlainBytes uint64   // in all frames
	Entries    []byte   // for each frame, its packed length less one (2) and the CRC of its plain bytes (4)
}

// FrameRange says that the ranges of an OSDReply are packed frames. The bytes of the read are Len
// of their plain bytes, from Off on.
type FrameRange struct {
	_msgpack struct{} `msgpack:",as_array"`
	Table    FrameTable
	Off, Len uint64
}
