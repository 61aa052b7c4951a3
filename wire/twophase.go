package wire

// The conversation of ranks about an operation that several must do together or not at all: a
// rename, link or unlink whose names and inodes are not all with one rank (docs/internals/ranks.md). The rank
// that was asked for it coordinates:
//
//	Prepare  ──▶ do your part when I say so; hold its locks until then
//	         ◀── Prepared   it is journaled, or refused
//	Decided  ──▶ do it, or forget it
//	         ◀── PartDone   done, durably: the coordinator may forget it too
//
// Ids rise over the lives of a coordinator and mean nothing to another rank. A participant that does
// not know what became of its part says Prepared again, and is told.
const (
	TPrepare Type = BasePeer + 0x60 + iota
	TPrepared
	TDecided
	TPartDone
	TClimb
	TClimbed
	TCharge
	TCharged
)

func init() {
	Register[Prepare]()
	Register[Prepared]()
	Register[Decided]()
	Register[PartDone]()
	Register[Climb]()
	Register[Climbed]()
	Register[Charge]()
	Register[Charged]()
}

// Lead is what a name leads to: an inode, its file type bits and the rank that has it. Ino 0: nothing.
type Lead struct {
	_msgpack struct{} `msgpack:",as_array"`
	Ino      Ino
	Type     uint32
	At       Rank
}

// NameAt is a name and the rank that has its directory. The zero value is no name.
type NameAt struct {
	_msgpack struct{} `msgpack:",as_array"`
	Dir      Ino
	Name     string
	At       Rank
}

// None reports whether it is no name.
func (n *NameAt) None() bool { return n.Name == "" }

// NameChange lets a name lead elsewhere. With Was and Now alike it is held only.
type NameChange struct {
	_msgpack struct{} `msgpack:",as_array"`
	Name     NameAt
	Was, Now Lead
}

// InodeChange takes a name from an inode, gives it one, or both.
type InodeChange struct {
	_msgpack  struct{} `msgpack:",as_array"`
	Ino       Ino
	Lost, Got NameAt

	Unused   *Unused   `wire:"optional"`   // the condition of an unlink
	Contents *Contents `wire:"optional,4"` // see Expect
}

// Ascent is a part of the way from a directory up to the root, as far as one rank has it: from From up to
// a directory whose name is in Up, of another rank; 0: up to the root. None of it may be moved meanwhile, and
// Look must not be on it.
type Ascent struct {
	_msgpack       struct{} `msgpack:",as_array"`
	From, Up, Look Ino
}

// Prepare asks a rank to do its part of an operation when it is told to, and to answer Prepared once it
// will be able to whatever happens. Client is the session key of who asked, whose caches may stay.
type Prepare struct {
	_msgpack struct{} `msgpack:",as_array"`
	ID       uint64
	Op       Op // for people, as is Host
	Host     string
	Client   uint64
	Now      Time
	Names    []NameChange
	Inodes   []InodeChange
	Ascents  []Ascent
	First    bool // no rank has prepared yet: it may wait for what others must let go of

	Fence Epoch `wire:"optional,5"` // of the evicted session whose request is reclaimed; else 0
}

// WireVersion is 2 since directories have copies.
func (*Prepare) WireVersion() byte { return 2 }

// Prepared answers a Prepare. Errno 0: the part is durable and its locks are held. Else nothing is held
// any more; Found is what a name leads to or who has an inode, when that is not what the Prepare says.
// Asks: the sender has died since it promised, and serves nobody before it knows what became of it.
type Prepared struct {
	_msgpack struct{} `msgpack:",as_array"`
	ID       uint64
	Errno    uint32
	Name     NameAt
	Found    Lead
	Path     string // for people: where the directory of a name that is to lead elsewhere is
	Asks     bool
	Parts    []PartAt // with EXDEV and a name: the parts that other ranks have of its directory, this one's among them

	Audited Audited `wire:"optional,5"` // the directory at Path
}

// Audited says whether a directory lies in an audited tree.
type Audited uint8

// Values of Audited, in rising order.
const (
	AuditedNo      Audited = iota
	AuditedPerhaps         // an ancestor is not known
	AuditedYes
)

// WireVersion is 2 since it tells of parts.
func (*Prepared) WireVersion() byte { return 2 }

// Decided is the coordinator's decision. Do: it is journaled there, and the receiver's part is to be done.
type Decided struct {
	_msgpack struct{} `msgpack:",as_array"`
	ID       uint64
	Do       bool
	Path     string // for people: where the directory of the new name is
}

// PartDone says that a part is done and durable: the coordinator is asked of it no more.
type PartDone struct {
	_msgpack struct{} `msgpack:",as_array"`
	ID       uint64
}

// Climb asks what is above a directory. Climbed says how far the receiver has it: up to a directory whose
// name is in Up of rank At, or to the root. Met: it came by the inode Look. Errno: there is no such directory here;
// then At is who has it, if that is known.
type Climb struct {
	_msgpack struct{} `msgpack:",as_array"`
	ID       uint64
	Ino      Ino
	Look     Ino // 0: nothing
}

// Climbed answers a Climb.
type Climbed struct {
	_msgpack struct{} `msgpack:",as_array"`
	ID       uint64
	Ino      Ino
	Look     Ino
	Up       Ino
	At       Rank
	Met      bool
	Errno    uint32
}

// Charge tells the rank that has the first name of a file what is to be counted there for it
// (recursive statistics). Charged repeats it when it is durable; Gone: the name does not lead to it, or is not here.
type Charge struct {
	_msgpack struct{} `msgpack:",as_array"`
	Ino      Ino
	Dir      Ino
	Name     string
	Bytes    uint64
	Ctime    Time
	Seq      uint64 // of the sender: the name may have gone and come back since

	XattrBytes uint64 `wire:"optional,3"`
	Links      uint64 `wire:"optional,3"` // beyond the first
	// Edited says only that the file has changed. The name may be any of its links, and is not charged.
	Edited bool   `wire:"optional,3"`
	Owners string `wire:"optional,3"` // as in Sums; empty until Charged.WantOwners has asked for it
}

// Charged answers a Charge.
type Charged struct {
	_msgpack struct{} `msgpack:",as_array"`
	Charge   Charge
	Gone     bool
	At       Rank // gone: who has the directory, as far as the sender knows; NoRank: it does not

	WantOwners bool `wire:"optional,3"` // the directory counts owners, and the charge named none
}

// WireType implements Message, as do the methods of the same name below.
func (*Prepare) WireType() Type  { return TPrepare }
func (*Prepared) WireType() Type { return TPrepared }
func (*Decided) WireType() Type  { return TDecided }
func (*PartDone) WireType() Type { return TPartDone }
func (*Climb) WireType() Type    { return TClimb }
func (*Climbed) WireType() Type  { return TClimbed }
func (*Charge) WireType() Type   { return TCharge }
func (*Charged) WireType() Type  { return TCharged }
