package wire

import "github.com/capstan-fs/capstan/caps"

// The conversation of a client with a rank. One session, one FIFO each way (rule Q-j). A
// request is answered by one Reply with the same tid; everything else is one-way.
const (
	TSessionOpen Type = BaseMDS + iota
	TSessionOpened
	TSessionClose
	TSessionClosed
	TRenew
	TRenewAck
	TRequest
	TReply
	TSafe
	TCapGrant
	TCapUpdate
	TCapRelease
	TCapBusy
	TRecall
	TLeaseRevoke
	TLeaseAck
	TLockCancel
	TReconnect
	TReconnected
	TEvicted
	TLockQueued
	TRedirect
	TLocksLeave
	TLocksComing
	TParted
	TLockProbe
	TLockProbeAck
	TAtimeNotice
	TLocksRecall
	TLocksReturn
)

func init() {
	Register[SessionOpen]()
	Register[SessionOpened]()
	Register[SessionClose]()
	Register[SessionClosed]()
	Register[Renew]()
	Register[RenewAck]()
	Register[Request]()
	Register[Reply]()
	Register[Safe]()
	Register[CapGrant]()
	Register[CapUpdate]()
	Register[CapRelease]()
	Register[CapBusy]()
	Register[Recall]()
	Register[LeaseRevoke]()
	Register[LeaseAck]()
	Register[LockCancel]()
	Register[Reconnect]()
	Register[Reconnected]()
	Register[Evicted]()
	Register[LockQueued]()
	Register[LocksLeave]()
	Register[LocksComing]()
	Register[Redirect]()
	Register[Parted]()
}

// Redirect says that the rank has not run request Tid and will not: what it names by number, Ino,
// belongs to Rank as far as this one knows. The client asks there, under a tid of that session, and
// remembers. It shows no state, so it waits for nothing (ES3).
//
// With Frag only a part of directory Ino is Rank's: the client names Frag.Ino in place of Ino there, for names and
// listings of that part, as long as that rank does not send it elsewhere or call it stale: then it asks for Ino again.
type Redirect struct {
	_msgpack struct{} `msgpack:",as_array"`
	Tid      Tid
	Ino      Ino
	Rank     Rank
	Frag     *Frag
}

// WireVersion is 2 since a part of a directory may be another rank's.
func (*Redirect) WireVersion() byte { return 2 }

// Parted is a Redirect with Frag that tells of all parts of the directory at once, as the rank has them: who works all over a
// directory of many ranks would be sent on once for each otherwise. It goes to who asks with ReqParted.
type Parted struct {
	_msgpack struct{} `msgpack:",as_array"`
	Redirect Redirect
	Parts    []PartAt // of other ranks; what is in none is with the rank that says it
}

// PartAt is a part of a directory and who has it.
type PartAt struct {
	_msgpack struct{} `msgpack:",as_array"`
	Frag     Frag
	Rank     Rank
}

// ---- session ---------------------------------------------------------------------------

// SessionOpen asks for a session. The rank answers SessionOpened once the open is durable.
type SessionOpen struct {
	_msgpack struct{} `msgpack:",as_array"`
	Instance Instance
	Host     string // for people: host name and mountpoint, shown by `capstan sessions`

	Features ClientFeatures `wire:"optional"`
	// Previous is the client's evicted instance. Neither it nor its kernel caches anything any more.
	Previous Instance `wire:"optional"`
}

// SessionOpened confirms it; the times are milliseconds (reference 4.7).
type SessionOpened struct {
	_msgpack     struct{} `msgpack:",as_array"`
	RankInstance Instance // a client that meets another one later reconnects
	ValidityMs   uint32   // V
	KernelMs     uint32   // K
	Barrier      Epoch    // OSDMap epoch that all I/O of this session carries
	LayoutPool   uint32   // data pool of new files
	ObjectSize   uint32   // bytes per data object of new files
	RootStat     InodeStat

	// Inherited says that the session may use ReqReclaim. Of the requests and flushes that
	// SessionOpen.Previous had not acknowledged, those in Applied took effect and no other ever will.
	Inherited bool             `wire:"optional"`
	Applied   []AppliedRequest `wire:"optional"`

	Wall Time `wire:"optional,3"` // the rank's clock

	WallAgreed bool `wire:"optional,6"` // a majority of the monitors has the same time
}

// WireVersion is 2 since there is a TimeSeq.
func (*SessionOpened) WireVersion() byte { return 2 }

// SessionClose ends the session; the client has flushed and released everything.
type SessionClose struct {
	_msgpack struct{} `msgpack:",as_array"`
}

// SessionClosed says that the end is durable.
type SessionClosed struct {
	_msgpack struct{} `msgpack:",as_array"`
}

// Renew asks for another V of validity. Seq is the client's; it remembers when it sent it.
type Renew struct {
	_msgpack struct{} `msgpack:",as_array"`
	Seq      uint64

	ClockSkewMs int64 `wire:"optional,3"` // how far the client's clock is ahead of the rank's, at least

	Reclaimed bool     `wire:"optional,5"` // the client has nothing left to reclaim
	WaitsFor  *OSDWait `wire:"optional,5"`
	Losses    *Losses  `wire:"optional,5"` // those that no acknowledged renewal has carried
}

// OSDWait describes a client's oldest object operation, if that is overdue.
type OSDWait struct {
	_msgpack struct{} `msgpack:",as_array"`
	OSD      OSDID    // NoOSD: its PG has no primary
}

// Losses is a list behind a pointer, so that Renew stays comparable.
type Losses struct {
	_msgpack struct{} `msgpack:",as_array"`
	List     []Loss
}

// MaxLosses limits those of one renewal.
const MaxLosses = 128

// Loss is an entry of `capstan lost`, for the cluster's events.
type Loss struct {
	_msgpack struct{} `msgpack:",as_array"`
	Path     string   // below the root of the mount
	What     string
	Cause    string
}

// RenewAck names the renewal that it answers. Stale: the session had gone stale, caps may
// have been taken back; what was not taken follows in CapGrants.
type RenewAck struct {
	_msgpack struct{} `msgpack:",as_array"`
	Seq      uint64
	Stale    bool
	Barrier  Epoch

	Wall Time `wire:"optional,3"` // the rank's clock

	WallAgreed bool `wire:"optional,6"` // a majority of the monitors has the same time
}

// Evicted tells an instance that its session is gone and its instance fenced.
type Evicted struct {
	_msgpack struct{} `msgpack:",as_array"`
	Reason   string
}

// Recall asks the client to trim to at most Max caps; a hint (4.8).
type Recall struct {
	_msgpack struct{} `msgpack:",as_array"`
	Max      uint32

	Unused *Unused `wire:"optional"` // also release this inode's cap, unless the client uses it
	Vacate *Vacate `wire:"optional,3"`
}

// Safe is the watermark of section 7: everything ≤ Tid that it covers is durable, requests
// that were answered early and flushes alike.
type Safe struct {
	_msgpack struct{} `msgpack:",as_array"`
	Tid      Tid
}

// ---- requests --------------------------------------------------------------------------

// Op is a metadata operation.
type Op uint8

// Operations. "name operations" address (Ino = directory, Name); the others Ino alone.
const (
	OpLookup    Op = iota + 1 // name; ENOENT may carry a negative lease
	OpGetattr                 // Mask: attribute groups that must be current
	OpReaddir                 // Cookie, Max: entries after Cookie in hash order
	OpOpen                    // Ino; Want caps; Flags O_TRUNC handled by a Setattr before
	OpCreate                  // name; Mode, UID, GID, Want; O_EXCL in OpenFlags
	OpMkdir                   // name
	OpMknod                   // name; Mode with type, Rdev
	OpSymlink                 // name; Target
	OpLink                    // name = new name in Ino; Other = inode to link
	OpUnlink                  // name
	OpRmdir                   // name
	OpRename                  // name → (NewDir, NewName); RenameFlags
	OpSetattr                 // Ino; Set says which fields of Attr
	OpSetxattr                // Ino; Xname, Xval; OpenFlags XATTR_CREATE/REPLACE
	OpRmxattr                 // Ino; Xname
	OpGetxattrs               // Ino → InodeStat.Xattrs current
	OpSetlk                   // Ino; Lock: take or drop; Lock.Wait: may park (FIFO)
	OpGetlk                   // Ino; Lock → Reply.Lock
	OpTmpfile                 // Ino = directory: an inode with nlink 0, open
	OpStatfs                  // → Reply.Statfs
	OpGetvxattr               // Ino, Xname: a virtual xattr → Reply.Value
	OpAtime                   // Atimes, of which the first is of Ino → Reply.Skipped
	OpQuota                   // Ino = directory; Quota → Reply.Quota
	// OpUnlinkUnused is OpUnlink with Expect.Unused. An older rank would ignore that field.
	OpUnlinkUnused
	OpDelegate // Ino = directory; Max inode numbers → Reply.Delegation

	OpSnapList // these five take Request.Snap and give Reply.Snap
	OpSnapCreate
	OpSnapDelete
	OpSnapSchedule
	OpSnapRead
	OpClone // Ino = an empty file; Origins, Layout, Attr.Size, and the times and SetSparse of a setattr

	OpSnapEdit // takes Request.Snap: Dir, ID, and Protect or Clone
	// OpSnapGroup is OpSnapCreate with SnapRequest.Group. An older rank would ignore that field.
	OpSnapGroup

	// OpReadReplica takes Request.Replica. It gives the Entries after Cookie, or that of Name if it exists.
	OpReadReplica
	// OpWatch subscribes to the changes of Ino and of its entries, and gives Reply.Fragments.
	OpWatch

	// OpPoolMove is a step in moving the data of Ino to another pool. It takes Xval and gives Reply.Value.
	OpPoolMove
)

var opNames = [...]string{"?", "lookup", "getattr", "readdir", "open", "create", "mkdir", "mknod", "symlink", "link",
	"unlink", "rmdir", "rename", "setattr", "setxattr", "rmxattr", "getxattrs", "setlk", "getlk", "tmpfile", "statfs", "getvxattr", "atime", "quota",
	"unlink-unused", "delegate", "lssnap", "mksnap", "rmsnap", "snap-schedule", "snap-read", "clone", "snap-edit",
	"snap-group", "read-replica", "watch", "pool-move"}

func (o Op) String() string {
	if int(o) < len(opNames) {
		return opNames[o]
	}
	return "op?"
}

// Mutates reports whether the operation draws a tid of the session's counter and is kept by
// the client until safe. File locks are not journaled (4.13): they do not count.
func (o Op) Mutates() bool {
	switch o {
	case OpCreate, OpMkdir, OpMknod, OpSymlink, OpLink, OpUnlink, OpRmdir, OpRename, OpSetattr, OpSetxattr, OpRmxattr, OpTmpfile,
		OpUnlinkUnused, OpClone, OpPoolMove:
		return true
	}
	return false
}

// AttrMask names attribute groups, after the locks that cover them.
type AttrMask uint8

// Attribute groups.
const (
	MaskAuth  AttrMask = 1 << iota // mode, uid, gid, btime
	MaskLink                       // nlink
	MaskXattr                      // xattrs
	MaskFile                       // size, mtime, atime, blocks hint
	MaskAll   = MaskAuth | MaskLink | MaskXattr | MaskFile
)

// SetMask says which fields of SetAttr a setattr changes.
type SetMask uint16

// Fields of a setattr.
const (
	SetMode SetMask = 1 << iota
	SetUID
	SetGID
	SetSize
	SetAtime
	SetMtime
	SetAtimeNow // the rank's clock
	SetMtimeNow //
	SetCtime    // a cap flush or a client that owns times
	SetBtime    //
	SetKillSuid // write or truncate by an unprivileged user: clear setuid, and setgid if group-executable
	SetSparse   // the file may have holes from now on (st_blocks must be asked from the OSDs)
	SetKillSgid // the caller is outside the file's group: clear setgid; also in a setxattr of the ACL
)

// ReqFlags qualify a request.
type ReqFlags uint8

// Request flags.
const (
	ReqReplay    ReqFlags = 1 << iota // unsafe, resent during reconnect (7)
	ReqRetry                          // unanswered, resent to an active rank
	ReqParted                         // who asks knows Parted
	ReqAsync                          // completed at Attr.Ctime under a delegation; a create names GivenIno
	ReqReadAhead                      // lookup, readdir: files without a writer come with Fr, Fc and any inline data
	// ReqReclaim repeats an acknowledged request, a setlk or an open for writing up to Attr.Size of an
	// evicted session. It fails with ESTALE if another client has changed or locked the inode since.
	ReqReclaim
	ReqPrefetch // lookup, readdir: nobody waits for it, so it fails with EBUSY rather than recall a delegation
	// ReqHold asks the rank to keep the locks of a change of entries after the reply, until ChangeApplied.
	// A rank below Level7 ignores it.
	ReqHold
)

// Rename flags, as renameat2's.
const (
	RenameNoReplace uint32 = 1 << iota
	RenameExchange
	RenameWhiteout
)

// Request is one metadata operation. Fields that the operation does not name are zero.
type Request struct {
	_msgpack    struct{} `msgpack:",as_array"`
	Tid         Tid      // also the frame's tid
	Oldest      Tid      // oldest mutating tid the client still keeps: completed records below it go
	Flags       ReqFlags
	Op          Op
	Ino         Ino
	Name        string
	NewDir      Ino
	NewName     string
	Other       Ino
	GivenIno    Ino // replay of a create: the number it was given
	UID, GID    uint32
	PID         uint32 // for people
	Mode        uint32
	Umask       uint32 // DONT_MASK: the rank applies it, unless a default ACL says otherwise
	Rdev        uint32
	Target      string
	RenameFlags uint32
	OpenFlags   uint32
	Want        caps.Bits // open, create: caps of the open mode; getattr: Fc asks for a read delegation
	Mask        AttrMask
	Set         SetMask
	Attr        SetAttr // Ctime of a replay: when it was done, as its answer said
	Xname       string
	Xval        []byte
	Cookie      uint64
	Max         uint32
	Lock        FileLock
	Release     []CapUpdate // cap bits given up together with the request (4.3): saves a revoke
	PartEnd     uint64      // Ino is a part of a directory, and is thought to end here (Frag.To); 0: it is none

	Expect     *Expect       `wire:"optional"` // what the permission check rested on
	InodeFlags *InodeFlags   `wire:"optional"` // setxattr of InodeFlagsXattr: the new flags
	Atimes     []AtimeUpdate `wire:"optional"` // atime
	Quota      *QuotaRequest `wire:"optional"`
	Layout     *Layout       `wire:"optional"` // create: the layout that the client already writes by
	WaitedUs   uint64        `wire:"optional"` // blocking setlk that is sent again: the time since the call
	StatOnly   bool          `wire:"optional"` // getattr: a writer may keep its buffer; see BufferedSize

	HoldUs uint32 `wire:"optional,3"` // getattr: keep the attributes still for so long after the reply

	Snap    *SnapRequest `wire:"optional,3"`
	Origins []Origin     `wire:"optional,3"`

	Job string `wire:"optional,4"` // of the caller, if the request may be audited or a rank counts usage

	Relocked Relocked     `wire:"optional,5"` // with ReqReclaim
	Replica  *ReplicaRead `wire:"optional,5"`
}

// Relocked says whether an evicted client has got all its file locks back. A lock may guard any file. So a
// client that has lost one must not change what the next holder may have read.
type Relocked uint8

// Values of Relocked.
const (
	RelockedUnknown Relocked = iota
	RelockedAll
	RelockedNotAll
	// RelockedByProgram: the client itself gives up what follows a lost lock or a refused change. A rank of
	// version 0.5.0 treats it like RelockedAll.
	RelockedByProgram
)

// WireType implements Message, as do the methods of the same name below.
func (*Request) WireType() Type { return TRequest }

// SetAttr holds the new values of a setattr.
type SetAttr struct {
	_msgpack struct{} `msgpack:",as_array"`
	Mode     uint32
	UID, GID uint32
	Size     uint64
	Atime    Time
	Mtime    Time
	Ctime    Time
}

// Reply answers a request. Errno 0 is success.
type Reply struct {
	_msgpack struct{} `msgpack:",as_array"`
	Tid      Tid
	Errno    uint32
	Early    bool       // not yet durable: keep the request until Safe(≥ tid)
	Safe     Tid        // a watermark riding along, as if sent just before this reply; 0: none
	Dir      *InodeStat // the directory of a name operation, when the client should know (caps changed)
	Target   *InodeStat // what the name leads to, or the inode asked for
	Lease    *Lease     // for the name
	Entries  []DirEntry // readdir
	End      bool       // readdir: no entries follow
	Complete bool       // readdir: listing began at 0 and Fs was held throughout: it is complete
	Lock     FileLock   // getlk: the conflicting range, Type Unlock when none; setlk: ticket
	Statfs   *Statfs
	Dir2     *InodeStat // rename: the other directory
	Value    []byte     // getvxattr
	Far      *Far       // lookup, create, link: the name leads to an inode of another rank; no Target then

	Existed bool        `wire:"optional"` // create: the name was there, and nothing was created
	Skipped []Ino       `wire:"optional"` // atime: inodes that the rank did not have at hand
	Quota   *QuotaReply `wire:"optional"`

	Delegation *Delegation `wire:"optional"`
	InlineMax  uint32      `wire:"optional"` // create, delegate: new files may be inline up to this size

	Held bool `wire:"optional,3"` // Request.HoldUs or ReqHold is granted

	Snap *SnapReply `wire:"optional,3"`

	// MissedSnapshot answers ReqReclaim. It names the newest snapshot that lacks the reclaimed change.
	MissedSnapshot string `wire:"optional,5"`
	// LocksDelegated answers a setlk. The client may grant the file's locks for one term.
	LocksDelegated bool `wire:"optional,5"`
	// ReplicaSeq answers OpReadReplica: the last withdrawal that the replica knows of.
	ReplicaSeq uint64 `wire:"optional,5"`
	// Fragments answers OpWatch: those at other ranks, each of which needs an OpWatch of its own.
	Fragments []Lead `wire:"optional,5"`

	// SharedLocksOnly limits LocksDelegated to shared locks. Other clients may get those too.
	SharedLocksOnly bool `wire:"optional,6"`
}

// Attr is what stat shows.
type Attr struct {
	_msgpack            struct{} `msgpack:",as_array"`
	Mode                uint32   // with the file type, as in stat
	UID, GID            uint32
	Nlink               uint32
	Rdev                uint32
	Size                uint64 // a directory's: number of entries
	Sparse              bool   // may have holes
	Atime, Mtime, Ctime Time
	Btime               Time
	Change              uint64 // rises with every change of the inode
}

// InodeStat shows an inode and what the client may keep of it.
type InodeStat struct {
	_msgpack   struct{} `msgpack:",as_array"`
	Ino        Ino
	Valid      AttrMask // groups of Attr that are current as of this message
	Attr       Attr
	Target     string // symlink
	Pool       uint32 // layout of a file
	ObjectSize uint32
	TruncSeq   uint32 // rises with every truncation (Q-h)
	TimeSeq    uint32 // rises whenever mtime or atime are set, which may be to the past: of equal ones the later mtime holds
	HasXattrs  bool   // Xattrs below is filled (MaskXattr is valid and was asked for, or Xs is issued)
	HasACL     bool
	Xattrs     []KV
	Cap        *Cap // nil: no cap with this message

	Flags InodeFlags `wire:"optional"` // valid with MaskAuth
	// Realm is the first directory from the inode upwards that has a quota, or that the rank does not
	// know; 0: no quota applies. It is valid whenever Attr.Mode is set.
	Realm  Ino         `wire:"optional"`
	Ticket *FileTicket `wire:"optional"` // of a file, for a key with a path

	Striping *Layout `wire:"optional"` // of a file whose layout is not plain; see FileLayout
	// BufferedSize answers StatOnly: the size with what a writer has buffered, if Attr.Size is less.
	BufferedSize uint64 `wire:"optional"`
	// Embedded says that a delegation of its directory covers the inode. It is valid like Realm.
	Embedded bool `wire:"optional"`
	// InlineData is all of an inline file. It comes with an open, and when Fr or Fc is gained.
	InlineData []byte `wire:"optional"`
	// HeldElsewhere says that the file has no link, and another client has a cap and may still open it.
	HeldElsewhere bool `wire:"optional"`
	// ContentVersion differs whenever the data of a file does. It holds while Cap does; 0: unknown.
	ContentVersion uint64 `wire:"optional,3"`

	Origins []Origin `wire:"optional,3"` // of a clone, nearest first; valid like Realm

	// Watched is a hint that a subscriber waits for the changes of the inode or of its directory.
	Watched bool `wire:"optional,5"`
	// WrittenElsewhere says that another client has the file open for writing. Subscribers will hear of its close.
	WrittenElsewhere bool `wire:"optional,6"`
}

// Cap is the state of the client's cap as the rank last told it.
type Cap struct {
	_msgpack struct{} `msgpack:",as_array"`
	ID       uint64   // unique per incarnation
	Seq      uint32   // rises with every S→C cap message
	Mseq     uint32
	Pending  caps.Bits
	MaxSize  uint64 // write range [0, MaxSize)
	Barrier  Epoch

	Region *caps.Region `wire:"optional"` // confines Fr and Fw; only for a client that sent a Claim
	Inline bool         `wire:"optional"` // the data is in the inode, and no object has it

	// Keep goes with the changes of the file's objects, or of those of new files in a delegated directory.
	// It is valid in a revoke, and if Pending allows changes.
	Keep *Keep `wire:"optional,3"`
}

// Lease lets the client trust one name → inode binding (or its absence) until its session's
// validity ends or LeaseRevoke comes (4.12).
type Lease struct {
	_msgpack struct{} `msgpack:",as_array"`
	Dir      Ino
	Name     string
	Ino      Ino // 0: the name does not exist
	Seq      uint32
}

// DirEntry is one row of a listing. Stat is filled when the rank had it at hand: its Valid
// groups only, with a cap when the locks allowed one at no cost.
type DirEntry struct {
	_msgpack struct{} `msgpack:",as_array"`
	Name     string
	Ino      Ino
	Mode     uint32 // file type bits
	Cookie   uint64 // > 2, < 1<<63: position after this entry; stays valid for ever
	Stat     *InodeStat
	Lease    *Lease
}

// Statfs is the size of the file system.
type Statfs struct {
	_msgpack     struct{} `msgpack:",as_array"`
	Total, Avail uint64   // bytes, after replication
	Inodes       uint64

	// Under a quota:
	MaxInodes   uint64 `wire:"optional"` // 0: no limit
	Unavailable uint64 `wire:"optional"` // bytes that it allows, but the cluster or an outer quota lacks; else the OSDs' reserve
}

// ---- caps ------------------------------------------------------------------------------

// CapOp says what a CapGrant is.
type CapOp uint8

// Rank to client cap messages (4.3).
const (
	CapGrantOp CapOp = iota + 1 // same or more bits
	CapRevoke                   // fewer: MUST be answered with a CapUpdate or CapRelease
	CapTrunc                    // the file was truncated: TruncSeq, Attr.Size
	CapRange                    // MaxSize grew; no seq, no bits
	CapExport                   // the inode is rank To's now, and the cap is no more: who needs one asks there (5.5)
)

var capOpNames = [...]string{"?", "grant", "revoke", "trunc", "range", "export"}

func (o CapOp) String() string {
	if int(o) < len(capOpNames) {
		return capOpNames[o]
	}
	return "capop?"
}

// CapGrant changes a cap. Stat.Cap is the new state; Stat.Valid says which attributes came along.
type CapGrant struct {
	_msgpack struct{} `msgpack:",as_array"`
	Op       CapOp
	Again    bool // a REVOKE asked a second time: answer BUSY if a flush waits for a PG
	Stat     InodeStat
	To       Rank  // of an EXPORT
	With     []Ino // … and what went along, of which the client had caps, too
	Shared   bool  // other ranks have names of the directory: none can be kept under leases when Fs goes
}

// WireVersion is 5 since there is a TimeSeq.
func (*CapGrant) WireVersion() byte { return 5 }

// CapUpdate is the client's side: answers a REVOKE, tells wanted, writes dirty fields back
// (a FLUSH, when Dirty is set), asks for a larger write range.
type CapUpdate struct {
	_msgpack struct{} `msgpack:",as_array"`
	Ino      Ino
	CapID    uint64
	Seq      uint32 // highest applied (Q-a)
	Mseq     uint32
	Retained caps.Bits
	Wanted   caps.Bits
	WantMax  uint64 // 0: no wish
	FlushTid Tid    // of the session's counter; 0: no flush
	Oldest   Tid
	Replay   bool      // an un-acked flush resent after failover
	Dirty    caps.Bits // groups whose fields follow: Ax, Xx, Fw/Fx
	TruncSeq uint32
	TimeSeq  uint32
	Set      SetMask
	Attr     SetAttr
	Xattrs   []KV
	Names    []string // of a directory whose Fs is given up: kept under leases (4.12); at most MaxKept

	BufferedSize uint64       `wire:"optional"` // with Fb but not Fw retained: the size with the buffer
	Claim        *caps.Region `wire:"optional"` // the part of the file that the client uses
	Inline       []byte       `wire:"optional"` // with the size of a new file: all its data

	Mapped bool `wire:"optional,3"` // a mapping may change the file without Fw

	Stores    bool `wire:"optional,4"` // pages of a mapping have been written back
	Undrained bool `wire:"optional,4"` // the client gives up all file caps, but dirty pages may remain
	// Appended says that the flush has only the size and times of appends that are stored, and that more
	// may follow. A rank could recover them from the objects (R1).
	Appended bool `wire:"optional,4"`
	// Closed says that the last writer of the client has closed the file, and that nothing is left to flush.
	Closed bool `wire:"optional,5"`
	// Writer says that an update with Closed is still to come.
	Writer bool `wire:"optional,6"`
	// Inherited marks a flush of the mount's previous process, which the rank may have received from that.
	Inherited bool `wire:"optional,6"`
}

// MaxKept bounds the names that one answer to a REVOKE keeps under leases.
const MaxKept = 256

// WireVersion is 3 since there is a TimeSeq.
func (*CapUpdate) WireVersion() byte { return 3 }

// WireVersion is 5 since there is a TimeSeq.
func (*Reply) WireVersion() byte { return 5 }

// WireVersion is 4 since a CapUpdate, of which a request may bring some, has a TimeSeq.
func (*Request) WireVersion() byte { return 4 }

// CapRelease drops caps entirely; there is nothing dirty under them (Q-f).
type CapRelease struct {
	_msgpack struct{} `msgpack:",as_array"`
	Caps     []ReleasedCap
}

// ReleasedCap is one of them. IssueSeq is the seq of the last message that added bits.
type ReleasedCap struct {
	_msgpack struct{} `msgpack:",as_array"`
	Ino      Ino
	CapID    uint64
	Mseq     uint32
	IssueSeq uint32
}

// CapBusy answers a repeated REVOKE: the flush waits for PG (4.7).
type CapBusy struct {
	_msgpack struct{} `msgpack:",as_array"`
	Ino      Ino
	PG       PGID

	Progressed bool `wire:"optional,4"` // it has stored data since the revoke or the last CapBusy
}

// LeaseRevoke takes a dentry lease back; answered by LeaseAck.
type LeaseRevoke struct {
	_msgpack struct{} `msgpack:",as_array"`
	Dir      Ino
	Name     string
	Seq      uint32
}

// LeaseAck gives it up.
type LeaseAck struct {
	_msgpack struct{} `msgpack:",as_array"`
	Dir      Ino
	Name     string
	Seq      uint32
}

// ---- file locks ------------------------------------------------------------------------

// LockType is the kind of a file lock.
type LockType uint8

// Lock types; Unlock drops.
const (
	LockUnlock LockType = iota
	LockRead
	LockWrite
)

// FileLock is one flock or fcntl range (4.13).
type FileLock struct {
	_msgpack struct{} `msgpack:",as_array"`
	Type     LockType
	Flock    bool   // flock's name space: whole file
	Owner    uint64 // the kernel's token; with the session it is the owner
	PID      uint32
	Start    uint64
	End      uint64 // inclusive; 1<<63-1: to the end of the file
	Wait     bool
	Ticket   uint64 // set by the rank on grants; by the client when it re-declares: of a waiter, its LockQueued's, 0 when that has not come
	OFD      bool   `wire:"optional"`   // with Wait: the owner is an open file, whose waits make no deadlock
	Job      string `wire:"optional,4"` // of the process, for people

	// KeepExclusive, in a request for a shared range, leaves the owner's exclusive locks there as they
	// are. The client converts them with a second request, which cannot be refused.
	KeepExclusive bool `wire:"optional,7"`
}

// LockQueued tells a client that its OpSetlk has waited for a while, and the place of the waiter
// among those of all clients: it re-declares it with this ticket.
type LockQueued struct {
	_msgpack struct{} `msgpack:",as_array"`
	Tid      Tid
	Ticket   uint64
}

// LockCancel takes a waiting OpSetlk back: the rank answers it EINTR. One that was answered
// already is not touched: the answer holds.
type LockCancel struct {
	_msgpack struct{} `msgpack:",as_array"`
	Tid      Tid
	Ino      Ino
	Lock     FileLock
}

// ---- failover --------------------------------------------------------------------------

// Reconnect tells a new incarnation of the rank what the session holds. It may be split:
// Last is set on the last part. Unsafe requests and flushes follow as Request (ReqReplay)
// and CapUpdate (Replay), in the order in which they were done, before Last.
type Reconnect struct {
	_msgpack struct{} `msgpack:",as_array"`
	Instance Instance
	Caps     []ReconnectCap
	Locks    []ReconnectLock
	Oldest   Tid
	Last     bool

	Features ClientFeatures `wire:"optional"`
}

// ReconnectCap names one cap with a path hint: the dentry it was reached by.
type ReconnectCap struct {
	_msgpack struct{} `msgpack:",as_array"`
	Ino      Ino
	Parent   Ino
	Name     string
	Issued   caps.Bits
	Wanted   caps.Bits
	Size     uint64
	Mtime    Time

	Region *caps.Region `wire:"optional"`
	Writer bool         `wire:"optional,6"` // as in CapUpdate
}

// ReconnectLock is a held or awaited file lock; Tid is that of the waiting request, WaitedUs for
// how long it has waited: those whose place (Lock.Ticket) is not known are put in that order.
type ReconnectLock struct {
	_msgpack struct{} `msgpack:",as_array"`
	Ino      Ino
	Lock     FileLock
	Waiting  bool
	Tid      Tid
	WaitedUs uint64
}

// WireVersion is 2 since waiters say how long they have waited.
func (*Reconnect) WireVersion() byte { return 2 }

// Reconnected ends the reconnect: new cap ids follow in CapGrants before it. Known false:
// the session is not known (evicted or never durable): drop everything, start anew.
type Reconnected struct {
	_msgpack     struct{} `msgpack:",as_array"`
	Known        bool
	RankInstance Instance
	Barrier      Epoch
}

// WireType methods of the conversation.
func (*SessionOpen) WireType() Type   { return TSessionOpen }
func (*SessionOpened) WireType() Type { return TSessionOpened }
func (*SessionClose) WireType() Type  { return TSessionClose }
func (*SessionClosed) WireType() Type { return TSessionClosed }
func (*Redirect) WireType() Type      { return TRedirect }
func (*Parted) WireType() Type        { return TParted }
func (*Renew) WireType() Type         { return TRenew }
func (*RenewAck) WireType() Type      { return TRenewAck }
func (*Reply) WireType() Type         { return TReply }
func (*Safe) WireType() Type          { return TSafe }
func (*CapGrant) WireType() Type      { return TCapGrant }
func (*CapUpdate) WireType() Type     { return TCapUpdate }
func (*CapRelease) WireType() Type    { return TCapRelease }
func (*CapBusy) WireType() Type       { return TCapBusy }
func (*Recall) WireType() Type        { return TRecall }
func (*LeaseRevoke) WireType() Type   { return TLeaseRevoke }
func (*LeaseAck) WireType() Type      { return TLeaseAck }
func (*LockCancel) WireType() Type    { return TLockCancel }
func (*Reconnect) WireType() Type     { return TReconnect }
func (*Reconnected) WireType() Type   { return TReconnected }
func (*Evicted) WireType() Type       { return TEvicted }
func (*LockQueued) WireType() Type    { return TLockQueued }
