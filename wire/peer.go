package wire

// The conversation of ranks with each other: how a directory is handed from one to another
// (docs/internals/ranks.md). Each rank opens a session of its own toward a rank that it has something to say
// to; what is said on it is numbered and resent like all sessions'. Every message may come twice or
// from a life of its sender that is over, so each names what it is about, a directory and the attempt
// to hand it over, and means nothing to who knows of no such attempt.
const (
	TPeerHello Type = BasePeer + iota
	TExport
	TImported
	TExportEnd
	TExportAsk
	TImportEnded
	TGiveBack
	TKept
	TSums
	TSumsTaken
	THandOn
)

func init() {
	Register[PeerHello]()
	Register[Export]()
	Register[Imported]()
	Register[ExportEnd]()
	Register[ExportAsk]()
	Register[ImportEnded]()
	Register[GiveBack]()
	Register[Kept]()
	Register[Sums]()
	Register[SumsTaken]()
	Register[HandOn]()
}

// PeerHello is the first message of a rank to another. Epoch is an FSMap that names the sender as
// the rank's holder: who has an older one waits for it.
type PeerHello struct {
	_msgpack struct{} `msgpack:",as_array"`
	Rank     Rank
	Epoch    Epoch
}

// Export offers an empty directory: the receiver is to journal that it may own it from now on, and to
// serve it to nobody before it hears ExportEnd. Attempt rises with every offer of a rank, over its
// lives. Parent and Name are its name, which the rank that has it keeps. Back: the receiver has it.
type Export struct {
	_msgpack struct{} `msgpack:",as_array"`
	Ino      Ino
	Attempt  uint64
	Parent   Ino
	Name     string
	Path     string // for people
	Pin      int32  // rank + 1; 0: none
	Back     bool
	Dentry   []byte   // the record of its home as of now, the inode inside
	Header   []byte   // … of its contents
	Lockers  []uint64 // sessions that hold or await file locks there: each has said LocksComing before this is answered
	Bounds   []Bound  // directories of third ranks, or of the receiver, whose names are below it and go along

	Barrier Epoch  `wire:"optional,5"` // has every fence that the exporter knows of
	Claims  []byte `wire:"optional,5"` // the record of what evicted clients may reclaim there

	LockTicket uint64 `wire:"optional,5"` // no file lock there has had a higher one
}

// WireVersion is 3 since bounds below move along.
func (*Export) WireVersion() byte { return 3 }

// Bound is a directory of another rank, of which a rank has the name.
type Bound struct {
	_msgpack struct{} `msgpack:",as_array"`
	Ino      Ino
	Rank     Rank   // whose it is
	Attempt  uint64 // of the line that the name's new rank will have: higher than that of the old one
	Parent   Ino
	Name     string
	Path     string // for people
}

// Imported answers an Export: the import is durable, as one of which the end is not known yet, or
// was refused with Errno.
type Imported struct {
	_msgpack struct{} `msgpack:",as_array"`
	Ino      Ino
	Attempt  uint64
	Errno    uint32
}

// ExportEnd is the exporter's decision. Won: the receiver owns the directory, and what the exporter
// has journaled says so; else nothing has happened. Who has the directory's name says which it is, also when that
// came from another rank, with a directory above.
type ExportEnd struct {
	_msgpack struct{} `msgpack:",as_array"`
	Ino      Ino
	Attempt  uint64
	Won      bool
	Parent   Ino // 0: the name is not the sender's
	Name     string
}

// WireVersion is 2 since it tells of names that have moved.
func (*ExportEnd) WireVersion() byte { return 2 }

// ExportAsk is asked by an importer that does not know how the attempt ended.
type ExportAsk struct {
	_msgpack struct{} `msgpack:",as_array"`
	Ino      Ino
	Attempt  uint64
}

// ImportEnded says that the import is durable and final: the exporter is asked of it no more.
type ImportEnded struct {
	_msgpack struct{} `msgpack:",as_array"`
	Ino      Ino
	Attempt  uint64
}

// GiveBack asks the owner of a directory to hand it to the rank that has its name, if it is empty.
type GiveBack struct {
	_msgpack struct{} `msgpack:",as_array"`
	Ino      Ino
}

// Kept answers a GiveBack that is not followed.
type Kept struct {
	_msgpack struct{} `msgpack:",as_array"`
	Ino      Ino
	Errno    uint32
}

// Sums tells the rank that has a directory's name what lies at and below it (recursive statistics):
// absolute values. SumsTaken repeats them when they are durable there.
type Sums struct {
	_msgpack struct{} `msgpack:",as_array"`
	Ino      Ino
	Bytes    uint64
	Files    uint64
	Subdirs  uint64
	Ctime    Time

	Change     uint64 `wire:"optional,3"` // rises with every change in the subtree
	XattrBytes uint64 `wire:"optional,3"`
	Links      uint64 `wire:"optional,3"` // beyond the first of each file
	Owners     string `wire:"optional,3"` // usage by owner, as it is stored
	Edited     bool   `wire:"optional,5"` // the root's own attributes may have changed since the last Sums
}

// SumsTaken answers Sums.
type SumsTaken struct {
	_msgpack struct{} `msgpack:",as_array"`
	Sums     Sums
}

// HandOn asks the rank that has a directory's name, and to which it has just been given back, to hand it to
// rank To. Why is for people.
type HandOn struct {
	_msgpack struct{} `msgpack:",as_array"`
	Ino      Ino
	To       Rank
	Why      string
}

// Far says in a Reply that what a name leads to is inode Ino of Rank, whom to ask for the rest.
type Far struct {
	_msgpack struct{} `msgpack:",as_array"`
	Ino      Ino
	Rank     Rank
	Type     uint32 // file type bits; 0: not known here
}

// WireType implements Message, as do the methods of the same name below.
func (*PeerHello) WireType() Type   { return TPeerHello }
func (*Export) WireType() Type      { return TExport }
func (*Imported) WireType() Type    { return TImported }
func (*ExportEnd) WireType() Type   { return TExportEnd }
func (*ExportAsk) WireType() Type   { return TExportAsk }
func (*ImportEnded) WireType() Type { return TImportEnded }
func (*GiveBack) WireType() Type    { return TGiveBack }
func (*Kept) WireType() Type        { return TKept }
func (*Sums) WireType() Type        { return TSums }
func (*SumsTaken) WireType() Type   { return TSumsTaken }
func (*HandOn) WireType() Type      { return THandOn }
