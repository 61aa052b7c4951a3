package wire

// The conversation of ranks about their load (mds/balancer). Each tells rank 0 every few seconds what it
// has to do, and rank 0 asks for directories to be handed over. Nothing here is kept or said again: a report
// that is lost is followed by the next one, and of a move that nobody speaks of any more the reports tell.
const (
	TRankLoad Type = BasePeer + 0x40 + iota
	TMoveDir
	TMoveEnded
	TSpreadDir
	TStopPlacing
)

func init() {
	Register[RankLoad]()
	Register[MoveDir]()
	Register[MoveEnded]()
	Register[SpreadDir]()
	Register[StopPlacing]()
}

// RankLoad says what a rank has to do, in millionths of a processor: in all, for what changes something, and for its hottest
// directories, each behind the one above it.
type RankLoad struct {
	_msgpack struct{} `msgpack:",as_array"`
	Load     uint64
	Changes  uint64
	Dirs     []DirLoad

	Measures *RankMeasures `wire:"optional,5"`
	// All is the load of each rank. Rank 0 sends this field alone, to the ranks that should place new directories.
	All []uint64 `wire:"optional,5"`
}

// RankMeasures is the part of a report that ranks send since they measure their load.
type RankMeasures struct {
	_msgpack struct{} `msgpack:",as_array"`
	Requests uint64   // in 1000 s
	Updates  uint64   // those of them that change something
	Capacity uint64   // inodes that the cache can hold
	Missing  bool     // the cache is full, and requests wait for the OSDs
	Dirs     []DirMeasures
}

// DirMeasures completes the DirLoad with the same index.
type DirMeasures struct {
	_msgpack       struct{} `msgpack:",as_array"`
	Changes        uint64   // the part of Load that changes something
	SeveralWriters bool
	Distributed    bool // it stays only because other ranks have fragments of it
	Entangled      bool // it stays only because files often move in or out of it
	Fragment       bool
}

// MaxLoadDirs bounds the directories in the report of a rank that is not busy.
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
// and the rank with its name asks. Another rank sends it to rank 0 as a proposal, and gets it back if rank 0 agrees.
type MoveDir struct {
	_msgpack struct{} `msgpack:",as_array"`
	Ino      Ino
	To       Rank
	Why      string
	Rule     bool

	// Warm follows a move. It asks rank To itself to read the subtree into its cache, and gets no answer.
	Warm bool `wire:"optional,5"`
}

// SpreadDir asks the rank that has a directory to let these ranks, itself among them, have its names together.
type SpreadDir struct {
	_msgpack struct{} `msgpack:",as_array"`
	Ino      Ino
	Over     []Rank
	Why      string
}

// StopPlacing asks the rank of a directory to keep its new children for a while. One of them has needed
// many two-phase commits.
type StopPlacing struct {
	_msgpack struct{} `msgpack:",as_array"`
	Dir      Ino
}

// WireType implements Message.
func (*StopPlacing) WireType() Type { return TStopPlacing }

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
