package wire

// Contents identify the data of a file. A write moves Mtime. TimeSeq rises when Mtime is set, and when a
// writer has died and Mtime stays.
type Contents struct {
	_msgpack struct{} `msgpack:",as_array"`
	Size     uint64
	Mtime    Time
	TimeSeq  uint32
}
