// Package inode is the client's cache of inodes: what is known of each, whether that may answer a
// call (trust.go), and the table that finds them. An inode is made of parts. A part with a type of its
// own changes only through its methods. The comment on any other names the one component that sets it.
package inode

import (
	"slices"
	"sync/atomic"
	"syscall"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/author"
	"github.com/capstan-fs/capstan/client/internal/blockmap"
	"github.com/capstan-fs/capstan/client/internal/buffer"
	"github.com/capstan-fs/capstan/client/internal/capstate"
	"github.com/capstan-fs/capstan/client/internal/changestate"
	"github.com/capstan-fs/capstan/client/internal/delegationstate"
	"github.com/capstan-fs/capstan/client/internal/dentry"
	"github.com/capstan-fs/capstan/client/internal/dirtystate"
	"github.com/capstan-fs/capstan/client/internal/heldlocks"
	"github.com/capstan-fs/capstan/client/internal/holders"
	"github.com/capstan-fs/capstan/client/internal/inlinestate"
	"github.com/capstan-fs/capstan/client/internal/kernelstate"
	"github.com/capstan-fs/capstan/client/internal/lock"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/prefetchstate"
	"github.com/capstan-fs/capstan/client/internal/readahead"
	"github.com/capstan-fs/capstan/client/internal/session"
	"github.com/capstan-fs/capstan/client/internal/timeouts"
	"github.com/capstan-fs/capstan/internal/base/chain"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/internal/base/perm"
	"github.com/capstan-fs/capstan/internal/base/xattr"
	"github.com/capstan-fs/capstan/wire"
)

// Inode is a file, directory or other object. Its lock guards all fields that are not atomic.
type Inode struct {
	Ino     wire.Ino
	Changed op.Event // the caps, the I/O in progress, the buffer or the flushes have

	// What the ranks have said, merged with the client's own changes.
	Attr              wire.Attr
	Seen              wire.AttrMask // groups that were ever known
	Target            string        // of a symlink
	Layout            wire.Layout
	Xattrs            []wire.KV // never changed in place
	Flags             wire.InodeFlags
	TruncSeq, TimeSeq uint32 // rise with each truncation, and whenever mtime or atime is set
	HasACL            bool
	Embedded          bool // a delegation of its directory covers it
	Watched           bool // see wire.InodeStat
	WrittenElsewhere  bool // likewise
	MadeHere          bool // by this client
	Clone             bool
	OwnCtime          wire.Time // after the last change that this client has made
	Keep              *wire.Keep
	HeldElsewhere     bool   // it is deleted, but another host may still open it
	Version           uint64 // capability: of the content, by the last cap message; see ContentVersion
	BufferedSize      uint64 // with another host's paused buffer; 0: there is none

	Cap     capstate.Cap
	Use     capstate.Use
	Dirty   dirtystate.Attrs
	Changes changestate.Requests
	Inline  inlinestate.File
	Kernel  kernelstate.State[Inode]
	Blocks  blockmap.Cache
	Guess   prefetchstate.Guess
	Quota   Quota
	Locks   heldlocks.Set
	Holders *holders.File // nil until a lock is asked for
	Errors  Errors
	Dir     *Dir // nil until something is known of its entries

	At        *session.Session         // capability: the rank that owns it, as far as is known
	Buffer    *buffer.Buffer           // writeback; nil: nothing is buffered
	Ahead     *readahead.File          // fileio
	StatAhead *prefetchstate.StatAhead // prefetch
	Mapping   *Mapping                 // kernelcache; set while the file is open for reading and writing
	LockUID   uint32                   // filelock: who asked for a lock last, for `capstan top`

	Stranded bool // recovery: an eviction has taken its buffer, flushes or locks
	Unwanted bool // trim: its cap goes back as soon as the kernel forgets it

	Saved *mountstate.Inode

	fresh        wire.AttrMask // groups that are current while their cap is issued
	attrsSet     bool          // times or size were changed under Fx, which no size recovery would find
	linksInDoubt bool
	unflushed    *mountstate.Unflushed // nil unless Saved is Unsynced
	writes       *author.Writes        // nil until it is written
	overwrites   *author.Overwrites    // nil while the file is clean
	writers      author.Writers
	reached      author.Order // the last change that Env.Reached has heard of

	table     *Table
	lock      lock.Inode
	location  atomic.Pointer[Location]
	relocated atomic.Bool // it has been seen in several directories
	holdsFs   atomic.Bool
	owner     atomic.Pointer[session.Session]
	sets      atomic.Uint32
	refs      int // of open files and calls in progress
	removed   bool
	list      *List
	listedAt  uint64
	chain.Links[Inode]
}

// Dir is the part of a directory.
type Dir struct {
	Names    dentry.Dir
	Parts    dentry.Parts // request
	Timeouts timeouts.Names

	Step Step // kernelcache: whether a squashed root can walk to it

	Shared     bool   // capability: other clients have names of it, so the rank would grant no lease
	Moved      uint64 // request: replies to requests from before this change of ours are outdated
	Regain     capstate.Regain
	Delegation delegationstate.Dir
	Unapplied  delegationstate.Unapplied
	UsedAt     int64 // namespace: when a program last looked a name up, listed or changed it
	Walk       prefetchstate.Walk
	AskReadAt  int64 // dormant: the read delegation is not asked for before then

	leaseRequests []string
	own           map[string]ownChange // by name
}

// RequestLease makes a name that Fs covers stay under a lease, which the update that gives up Fs asks
// for. It reports false if that update has no room for more names.
func (d *Dir) RequestLease(name string, until int64) bool {
	if len(d.leaseRequests) == wire.MaxKept {
		return false
	}
	if d.Names.LeaseFromFs(name, until) {
		d.leaseRequests = append(d.leaseRequests, name)
	}
	return true
}

// TakeLeaseRequests returns the names for that update.
func (d *Dir) TakeLeaseRequests() []string {
	names := d.leaseRequests
	d.leaseRequests = nil
	return names
}

// Location is the name by which an inode was last reached. It is a hint and needs no lock.
type Location struct {
	Parent wire.Ino
	Name   string
	Age    dentry.Age // of the parent, while which the name surely leads to the inode
}

// Lock adds in to the locks of an operation, and returns the mark for its Unlock.
func (in *Inode) Lock(o *op.Op) (mark int) { return o.Lock(&in.lock) }

// Try runs f under in's lock, if that is free.
func (in *Inode) Try(f func()) bool { return in.lock.Try(f) }

// Go runs f in the background, with in locked and referenced.
func (in *Inode) Go(what string, f func(*op.Op)) {
	in.Ref()
	go in.Run(what, func(o *op.Op) {
		defer in.Unref()
		f(o)
	})
}

// Run runs f as an operation of its own, with in locked. The caller holds no locks.
func (in *Inode) Run(what string, f func(*op.Op)) {
	o := in.table.Env.Begin(&op.Caller{Op: what, Ino: in.Ino})
	defer o.End()
	o.Background = true
	in.Lock(o)
	f(o)
}

// Wait waits for the next change of the inode.
func (in *Inode) Wait(o *op.Op, kind op.Kind) error {
	return o.Wait(op.Reason{Kind: kind, Rank: in.At.Rank, Ino: in.Ino}, in.Changed.Next())
}

// Location returns where in was seen last.
func (in *Inode) Location() (l Location) {
	if p := in.location.Load(); p != nil {
		l = *p
	}
	return l
}

// Locate sets the Location.
func (in *Inode) Locate(parent wire.Ino, name string) {
	in.locate(Location{Parent: parent, Name: name})
}

// LocateAt is Locate for a name that is current.
func (in *Inode) LocateAt(dir *Inode, name string) { in.locate(Location{dir.Ino, name, dir.Age()}) }

func (in *Inode) locate(l Location) {
	old := in.Location()
	if old.Parent != 0 && old.Parent != l.Parent {
		in.relocated.Store(true)
	}
	if l != old {
		in.location.Store(new(l))
	}
}

// MayLieElsewhere reports whether programs may use a file by a name in another directory than that of its Location.
// The Location may be that of a link which is gone.
func (in *Inode) MayLieElsewhere() bool {
	return in.Attr.Nlink > 1 || in.relocated.Load() || in.Location().Parent == 0
}

func (in *Inode) IsDir() bool  { return in.Attr.Mode&syscall.S_IFMT == syscall.S_IFDIR }
func (in *Inode) IsFile() bool { return in.Attr.Mode&syscall.S_IFMT == syscall.S_IFREG }
func (in *Inode) IsRoot() bool { return in == in.table.Root }

// AsDir returns in.Dir, and makes it if needed.
func (in *Inode) AsDir() *Dir {
	if in.Dir == nil {
		in.Dir = &Dir{}
		in.Dir.Names.Init(&in.table.dentries, &in.lock)
	}
	return in.Dir
}

// HasParts reports whether other ranks have or had fragments of a directory.
func (in *Inode) HasParts() bool { return in.Dir != nil && len(in.Dir.Parts) > 0 }

// LeasesFrom reports whether names of a directory may be covered by leases of s.
func (in *Inode) LeasesFrom(s *session.Session) bool {
	return in.Dir != nil && (in.At == s || slices.ContainsFunc(in.Dir.Parts, func(p dentry.Part) bool { return p.Rank == s.Rank }))
}

// Delegated reports whether in is a directory whose delegation is held. That ends with its link.
func (in *Inode) Delegated() bool {
	return in.Dir != nil && in.Dir.Delegation.Held(in.At.LinkGen)
}

// DoubtLinks records that another host has changed the inode's links while it was in use.
func (in *Inode) DoubtLinks() { in.linksInDoubt = true }

// TakeLinkDoubt reports that once, when the use has ended.
func (in *Inode) TakeLinkDoubt() bool {
	doubt := in.linksInDoubt
	in.linksInDoubt = false
	return doubt
}

// HasLateTime reports whether the time of a write-back waits for Fw.
func (in *Inode) HasLateTime() bool { return in.Dirty.HasLate() }

// Used reports whether the file is open, or the write-back of its pages is still to be reported.
func (in *Inode) Used() bool { return in.Use.Opens().Any() || in.HasLateTime() }

// NeverOpened reports whether the file has not been open since it came into the cache.
func (in *Inode) NeverOpened() bool {
	return in.Use.LastRead() == 0 && in.Use.LastWrite() == 0 && !in.Use.Opens().Any()
}

// Prefetched reports whether the caps of an open have come ahead of it.
func (in *Inode) Prefetched() bool {
	return in.NeverOpened() && in.Cap.Issued().Has(caps.FileRd|caps.FileCache)
}

// OnlyBuffered reports whether all data of a new file is in its buffer. No flush of it has begun, and
// the rank knows of no size but 0.
func (in *Inode) OnlyBuffered() bool {
	return in.Buffer != nil && in.Buffer.Goal() == 0 && in.Inline.Limit() > 0 && !in.Attr.Sparse
}

// ChangingData reports whether a write or a truncation is in progress, or waits for caps.
func (in *Inode) ChangingData() bool {
	return in.Use.Writes()+in.Use.ParkedWrites()+in.Changes.Truncations() > 0
}

// Unflushed reports whether the OSDs or the rank have yet to be sent something.
func (in *Inode) Unflushed() bool { return in.Buffer != nil || in.Dirty.Unsent() || in.HasLateTime() }

// Unsettled reports whether anything is not durable, or a revoke is in progress.
func (in *Inode) Unsettled() bool {
	return in.Unflushed() || in.Dirty.Flushes() > 0 || in.Cap.Revoking()
}

// Object names one of the file's objects.
func (in *Inode) Object(index uint64) wire.ObjectID {
	return wire.DataObject(in.Layout.Pool, in.Ino, index)
}

// Owner returns the cached mode and owner.
func (in *Inode) Owner() perm.File {
	return perm.File{Mode: in.Attr.Mode, UID: in.Attr.UID, GID: in.Attr.GID}
}

// EndWrite ends one that Use.BeginWrite has counted.
func (in *Inode) EndWrite() {
	if in.Use.EndWrite() {
		in.Changed.Wake()
	}
}

// AwaitTruncate waits for the result of a truncation that was answered early.
func (in *Inode) AwaitTruncate(o *op.Op) (err error) {
	for in.Changes.EarlyTruncate() && err == nil {
		err = in.Wait(o, op.ForTurn)
	}
	return err
}

// Xattr returns the value of an xattr in a list.
func Xattr(list []wire.KV, name string) ([]byte, error) {
	if val, exists := xattr.Get(list, name); exists {
		return val, nil
	}
	return nil, syscall.ENODATA
}
