package mountstate

import "github.com/capstan-fs/capstan/wire"

// Header describes the mount as a whole.
type Header struct {
	Magic      uint64
	Version    uint32
	Generation uint32 // processes before this one
	Chunks     [regions]uint32

	Dev   uint64    // device number of the mount
	Init  [256]byte // the kernel's INIT request
	Grows bool      // the kernel can be told that a file has grown

	Cluster    wire.UUID
	Clean      bool // the last process flushed everything before it ended
	Fenced     bool // it was on the blocklist, so its sessions must not go on
	Num        uint32
	Nonce      uint64
	Life       uint64 // rises with each eviction
	Root       wire.Ino
	NamesUntil int64 // CLOCK_BOOTTIME until which the kernel may trust a name
	Sessions   [wire.MaxRanks]Session
}

// InSnapshots follows the Header at a fixed offset. It is zero unless the mount's root is a .snap or lies
// below one, and so in the state of version 0.3.0.
type InSnapshots struct {
	Of   wire.Ino // the directory of that .snap
	Live wire.Ino // the number of the mount's root in the live tree, if it lies in a snapshot
}

// Inotify follows the Header at a fixed offset. It is zero without the mount option of that name.
type Inotify struct {
	Searched int64     // Unix ns: a watch without WatchedNames was added later
	Threads  [8]uint32 // that have replayed changes, by Header.Generation
	Chunks   uint32    // of State.WatchedNames
}

// WatchedName is what inotify has last reported of an entry or, without a Name, of the watched inode.
type WatchedName struct {
	Watched, Ino wire.Ino
	Fingerprint  uint64
	Type         uint32
	Unclosed     bool // it was written, and no close has been reported
	Name         Name
}

// Instance returns the client instance of the last process.
func (h *Header) Instance() wire.Instance {
	return wire.Instance{Kind: wire.KindClient, Num: h.Num, Nonce: h.Nonce}
}

// Session says whether a rank has a session of the mount.
type Session uint8

// Session states.
const (
	NoSession Session = iota
	SessionRequested
	SessionOpen
)

// SlotHeader precedes a request of the kernel.
type SlotHeader struct {
	Progress    Progress
	Begun       bool // the read has returned
	Replying    bool // the reply may have been written
	Interrupted bool
	Crashes     uint8 // processes that died with the request in flight
	_           [36]byte
}

// Progress keeps a request from being applied twice.
type Progress struct {
	Tid   wire.Tid
	Ino   wire.Ino // that an applied request made or changed
	Rank  wire.Rank
	Stage Stage
}

// Stage is how far a request has come.
type Stage uint32

// Stages of a request.
const (
	Repeatable Stage = iota // it has had no effect that a repetition would double
	Sent                    // Rank knows whether the change with Tid took effect
	Applied                 // it did
	Locking                 // Tid may wait for a file lock at Rank
	Uncertain               // nobody can tell whether it took effect
	Written                 // the data of a write was accepted, or a range was zeroed
	Storing                 // it is on its way to the OSDs, where other hosts may read and overwrite it
	Deleting                // the snapshot of Ino whose id is Tid
	Appending               // to the buffer of Ino; the write was accepted if the saved size has reached Tid
	Copied                  // the first Tid bytes of a range, and nothing else is on its way to the OSDs
)

// Inode is an inode that the kernel knows or knew, with its last known attributes. From version 0.7.0, Nlink is
// at least 2 for a file that has a name and was seen in several directories.
type Inode struct {
	Ino, Parent wire.Ino
	Realm       wire.Ino // of quotas; no rank knows that of an unlinked file
	Lookups     uint64
	Size        uint64
	Errors      uint64 // counts losses of data
	LocksLost   uint64 // files opened before this Header.Life have lost their locks

	Mode, UID, GID, Nlink      uint32
	Pool, ObjectSize, TruncSeq uint32
	Errno                      uint32 // of the last loss; 0: EIO

	ErrorReported bool // by a call; from version 0.7.0 cleared only for a takeover, since Loss records it
	Unsynced      bool // the process holds changes that cannot be recovered from the OSDs
	Dirty         bool // the rank may not know Size
	Cached        bool // the kernel may have pages
	Mapped        bool // they may be dirty
	Current       bool // they may be written back whole for as long as the caps last
	HasBases      bool // with Header.Clean: Pages has the base of each of them
	OnlyData      bool // the files of LocksLost have lost data, and no locks; padding before version 0.6.0
}

// File is an open file or directory.
type File struct {
	Handle     uint64
	Ino        wire.Ino
	Life       uint64 // Header.Life at the open, or at a loss of locks that has spared it
	ErrorsSeen uint64 // of a file in a snapshot, which has no errors: its directory

	Read, Write, Append, Direct bool
	Name                        Name   // at the open
	Opener                      uint32 // the thread or its process; padding before version 0.6.0
}

// Lock is a granted file lock or, with the type wire.LockUnlock, an unlock without a reply.
type Lock struct {
	Ino                       wire.Ino
	Owner, Start, End, Ticket uint64
	PID                       uint32
	Type                      wire.LockType
	Flock                     bool
}

// Holder is the program behind an owner of locks, until that closes the file.
type Holder struct {
	Ino                  wire.Ino
	Owner                uint64
	UID, Thread, Session uint32 // of the caller that has asked for a lock
	Opener               uint32 // the thread that has opened the file
	Flock                bool
	Lost                 bool // the program may change nothing
	OFD                  bool // the owner is known to be an open file; padding before version 0.7.0
}

// Stop is a program that has lost a change, as version 0.6.0 records it. A successor turns it into a Loss.
type Stop struct {
	File                 wire.Ino  // whose close reports the loss, and ends the stop; 0: none
	At                   wire.Time // files that were made before it are protected
	UID, Thread, Session uint32    // Thread is 0 if the process had ended
	OfHost               bool      // Session is one of this host
}

const pieceBytes = 224

// Piece is a part of an encoded Message.
type Piece struct {
	Tid          wire.Tid
	Rank         wire.Rank
	Size, Offset uint32 // of the whole message, and of Data in it
	By           Program
	Type         wire.Type
	Data         [pieceBytes]byte
}

// Program is the caller that has made a request.
type Program struct{ UID, Thread, Session uint32 }

// LockOwner is an owner of range locks that may be the open file itself.
type LockOwner struct{ Handle, Owner uint64 }

// Dir is a node id of a directory, and the place of its dentry.
type Dir struct {
	Node, Parent, Lookups uint64
	Name                  Name
}

// Name is the name of a directory entry: its length, then its bytes.
type Name [1 + wire.MaxName]byte

// Set stores a name.
func (n *Name) Set(name string) { n[0] = byte(copy(n[1:], name)) }

func (n *Name) String() string { return string(n[1:][:n[0]]) }

// Page is what a page of a mapped file held when the kernel got it.
type Page struct {
	Ino  wire.Ino
	Off  uint64
	Data [4096]byte
}
