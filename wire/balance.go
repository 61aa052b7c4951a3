package wire

// The conversation of ranks about their load (mds/balancer). Each tells rank 0 every few seconds what it
// has to do, and rank 0 asks for directories to be handed over. Nothing here is kept or said again: a report
// that is lost is followed by the next one, and of a move that nobody speaks of any more the reports tell.
const (
	TRankLoad Type = BasePeer + 0x40 + iota
	TMoveDir
	TMoveEnded
	TSpreadDir
)

func init() {
	Register[RankLoad]()
	Register[MoveDir]()
	Register[MoveEnded]()
	Register[SpreadDir]()
}

// RankLoad says what a rank has to do, in millionths of a processor: in all, for what changes something, and for its hottest
// directories, each behind the one above it.
type RankLoad struct {
	_msgpack struct{} `msgpack:",as_array"`
	Load     uint64
	Changes  uint64
	Dirs     []DirLoad
}

// MaxLoadDirs bounds the directories of a report.
const MaxLoadDirs = 64

// DirLoad is one of them. Up is the next one above it in the report, 0 without one. Load has all below it that
// is the same rank's, Own its names alone, which about so many Users change. Names are the files and directories below. Stays says for people why
// it must not be moved, and is empty when it may.
type DirLoad struct {
	_msgpack struct{} `msgpack:",as_array"`
	Ino      Ino
	Up       Ino
	Path     string
	Load     uint64
	Own      uint64
	Users    uint32
	Names    uint64
	Stays    string
}

// MoveDir asks a rank to hand one of its directories to rank To. Why is for people. Rule: an ephemeral pin wants it,
// and the rank with its name asks.
type MoveDir struct {
	_msgpack struct{} `msgpack:",as_array"`
	Ino      Ino
	To       Rank
	Why      string
	Rule     bool
}

// SpreadDir asks the rank that has a directory to let these ranks, itself among them, have its names together.
type SpreadDir struct {
	_msgpack struct{} `msgpack:",as_array"`
	Ino      Ino
	Over     []Rank
	Why      string
}

// MoveEnded answers MoveDir and SpreadDir. Errno 0: the directory, or each part of it, is where it is to be.
type MoveEnded struct {
	_msgpack struct{} `msgpack:",as_array"`
	Ino      Ino
	Errno    uint32
}

// WireVersion is 2 since it tells what changes cost, and how many clients want them.
func (*RankLoad) WireVersion() byte { return 2 }

// WireType implements Message, as do the methods of the same name below.
func (*RankLoad) WireType() Type  { return TRankLoad }
func (*MoveDir) WireType() Type   { return TMoveDir }
func (*MoveEnded) WireType() Type { return TMoveEnded }
func (*SpreadDir) WireType() Type { return TSpreadDir }
