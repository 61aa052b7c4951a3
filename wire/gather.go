package wire

// The conversation of ranks when somebody reads recursive statistics (level 1 of DirLock). Nothing here is kept: a question
// without an answer is asked again, and given up soon.
const (
	TSumsAsk Type = BasePeer + 0xb0 + iota
	TSumsSaid
)

func init() {
	Register[SumsAsk]()
	Register[SumsSaid]()
}

// SumsAsk asks a rank to bring up to date what others count of it: of these directories, whose names are the asker's, with
// all below them. Without any: of its files whose names are elsewhere, and of what several ranks have changed together.
type SumsAsk struct {
	_msgpack struct{} `msgpack:",as_array"`
	Seq      uint64   // repeated by the answer; no life of a rank uses one that another has used
	Below    []Ino
	Left     int64 // ns that the asker waits
}

// SumsSaid answers it: all that is counted, or it took too long.
type SumsSaid struct {
	_msgpack struct{} `msgpack:",as_array"`
	Seq      uint64
}

// WireType implements Message.
func (*SumsAsk) WireType() Type  { return TSumsAsk }
func (*SumsSaid) WireType() Type { return TSumsSaid }
