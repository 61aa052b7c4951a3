package wire

import "math/bits"

// Messages of read replicas; see docs/internals/ranks.md. In all of them, Seq identifies the
// authority's latest withdrawal. It rises, and its upper half names the daemon's term of office.
const (
	TLoanOffer  Type = BaseMDS + 0x40
	TLoanNotice Type = BaseMDS + 0x41
	TLoanReturn Type = BaseMDS + 0x42
	TPageFetch  Type = BasePeer + 0xd0
	TPage       Type = BasePeer + 0xd1
	TPageNotice Type = BasePeer + 0xd2
)

func init() {
	Register[LoanOffer]()
	Register[LoanNotice]()
	Register[LoanReturn]()
	Register[PageFetch]()
	Register[Page]()
	Register[PageNotice]()
}

// LoanOffer lets a client borrow caps on the sender's published inodes, until its LoanReturn.
type LoanOffer struct {
	_msgpack struct{} `msgpack:",as_array"`
	CapID    uint64   // of all borrowed caps
	Seq      uint64
	Replica  Rank // whom to ask
	MaxCaps  uint32

	// Zoned limits the loan to the zones that notices will name.
	Zoned bool `wire:"optional,6"`
}

// A Zone is a part of the tree, named by the inode number of a directory.
type Zone uint64

// MaxZones limits those of one loan.
const MaxZones = 1024

// ZoneOf returns the zone of a published inode. Its cap has no id before it is borrowed, so the zone
// travels in that field, which replicas of every version pass on.
func ZoneOf(published *Cap) Zone { return Zone(published.ID) }

// LoanNotice outdates the replies of replicas that have not reached Seq.
type LoanNotice struct {
	_msgpack struct{} `msgpack:",as_array"`
	Seq      uint64
	Recall   bool // the client is to return the loan

	// Zone is added to the loan, unless it is 0.
	Zone Zone `wire:"optional,6"`
}

// MaxReturned limits the inodes of one LoanReturn.
const MaxReturned = 256

// LoanReturn names the borrowed caps that the client still has. They become ordinary ones.
type LoanReturn struct {
	_msgpack struct{} `msgpack:",as_array"`
	Inos     []Ino
	Last     bool
}

// ReplicaRead is the argument of OpReadReplica.
type ReplicaRead struct {
	_msgpack struct{} `msgpack:",as_array"`
	Auth     Rank
	Seq      uint64 // the least that the client accepts
	Bits     uint8  // see PageID
}

// MaxPageBits keeps names whose cookies collide in one page.
const MaxPageBits = 20

// PageID names the entries of a directory whose cookies begin with the same bits.
type PageID struct {
	_msgpack struct{} `msgpack:",as_array"`
	Dir      Ino
	Bits     uint8
	Prefix   uint32
}

// PageBits returns the Bits that give a directory pages of 128 to 256 entries on average.
func PageBits(entries uint64) uint8 { return uint8(min(bits.Len64(entries/256), MaxPageBits)) }

func pageWidth(bits uint8) uint64 { return (MaxCookie + 1) >> bits }

// PageOf returns the page that has a cookie.
func PageOf(dir Ino, bits uint8, cookie uint64) PageID {
	return PageID{Dir: dir, Bits: bits, Prefix: uint32(min(cookie, MaxCookie) / pageWidth(bits))}
}

// Cookies returns the first cookie of the page, and that of the next.
func (p PageID) Cookies() (from, to uint64) {
	from = uint64(p.Prefix) * pageWidth(p.Bits)
	return from, from + pageWidth(p.Bits)
}

// PageFetch asks the authority to publish a page. It may be lost.
type PageFetch struct {
	_msgpack struct{} `msgpack:",as_array"`
	ID       PageID
}

// Page answers a PageFetch. Only the entries of published inodes have a Stat.
type Page struct {
	_msgpack struct{} `msgpack:",as_array"`
	ID       PageID
	Seq      uint64
	Refused  bool
	Entries  []DirEntry
}

// PageNotice takes a replica from Prev to Seq. One that is not at Prev drops all that it has.
type PageNotice struct {
	_msgpack  struct{} `msgpack:",as_array"`
	Prev, Seq uint64
	Withdrawn Ino // may be 0
	Atimes    []AtimeUpdate
}

// WireType implements Message, as do the methods below.
func (*LoanOffer) WireType() Type  { return TLoanOffer }
func (*LoanNotice) WireType() Type { return TLoanNotice }
func (*LoanReturn) WireType() Type { return TLoanReturn }
func (*PageFetch) WireType() Type  { return TPageFetch }
func (*Page) WireType() Type       { return TPage }
func (*PageNotice) WireType() Type { return TPageNotice }
