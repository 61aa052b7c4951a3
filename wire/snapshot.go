package wire

// SnapDirName is the hidden directory that lists the snapshots of its parent.
const SnapDirName = ".snap"

// Limits of snapshots.
const (
	MaxSnapshots    = 1024    // of one directory by root, and as many by users
	MaxAllSnapshots = 1 << 18 // of the cluster, including deleted ones that are still stored
	MaxSchedules    = 1 << 16
	MaxSnapPage     = 1024 // rows or entries in one reply
)

// Virtual xattrs that a client computes for snapshots.
const (
	SnapIDXattr       = "ceph.snap.id"
	SnapInoXattr      = "ceph.snap.ino" // the number in the live tree
	SnapTimeXattr     = "ceph.snap.btime"
	SnapKeptXattr     = "ceph.snap.kept_bytes"
	SnapChangedXattr  = "ceph.snap.changed." // followed by the id of another snapshot
	SnapScheduleXattr = "ceph.snap.schedule"

	SnapProtectedXattr = "ceph.snap.protected"
	SnapDetailsXattr   = "ceph.snap.details."   // of .snap; followed by the id after which the list begins
	SnapSchedulesXattr = "ceph.snap.schedules." // of .snap; followed by 0 or SnapSchedules.Next
	SnapSettingsXattr  = "ceph.snap.settings"   // SnapSettings.Digest
)

// SnapState is how far a snapshot is in its life.
type SnapState uint8

// The states, in order.
const (
	SnapPending  SnapState = iota + 1 // its cut has not ended
	SnapLive                          // users see it
	SnapDeleted                       // hidden, but still kept for readers and clones
	SnapTrimming                      // nothing is kept for it any more
	SnapGone                          // removes the row
)

// Snapshot is a row of the snapshot table.
type Snapshot struct {
	_msgpack     struct{} `msgpack:",as_array"`
	ID           SnapID
	Root         Ino
	Name         string
	State        SnapState
	Created      Time
	Barrier      Epoch  // has the fences of all writers that were evicted before it
	Nonce        uint64 // of the request that took it; 0: a schedule did
	Path         string // of the root at that time
	Bytes, Files uint64
	Ticket       *FileTicket // of the root, for a restricted key; not stored

	// Terms are nil in the table for root's plain snapshots, and in a reply if they are unknown.
	Terms   *SnapTerms   `wire:"optional,4"`
	Details *SnapDetails `wire:"optional,4"` // if asked for; not stored
}

// Taker returns the terms, or the zero value.
func (s *Snapshot) Taker() SnapTerms {
	if s.Terms == nil {
		return SnapTerms{}
	}
	return *s.Terms
}

// SnapTerms say who has taken a snapshot or set a schedule, and who may delete it.
type SnapTerms struct {
	_msgpack   struct{} `msgpack:",as_array"`
	UID        uint32   `json:"uid"`
	Key        string   `json:"key,omitempty"` // its name, if it is confined to a path
	Protected  bool     `json:"protected"`     // from all but root
	Expendable bool     `json:"expendable"`    // it is deleted when space is short
}

// IsRoot reports whether that was the root of the whole cluster, whom no share or quota limits.
func (t SnapTerms) IsRoot() bool { return t.UID == 0 && t.Key == "" }

// SnapDetails are what rank 0 finds out about a snapshot when it is asked.
type SnapDetails struct {
	_msgpack  struct{} `msgpack:",as_array"`
	KeptBytes uint64   `json:"kept_bytes"`
	Held      bool     `json:"held"`             // by clones
	Clones    []string `json:"clones,omitempty"` // the paths of the latest of those that still exist
}

// InoMask is XORed with the inode numbers of a snapshot, so that they differ from those of others.
func (id SnapID) InoMask() Ino {
	const golden = 0x9e3779b97f4a7c15
	return Ino(id * golden >> (64 - SnapInoBits))
}

// SnapInoBits is the width of the result.
const SnapInoBits = 54

// SnapMatch is an inode of a snapshot that may have a given number.
type SnapMatch struct {
	_msgpack  struct{} `msgpack:",as_array"`
	ID        SnapID
	Root, Ino Ino
	Hints     []uint64 // NameCookie of each name in its live path, if it has one
}

// SnapSchedule takes snapshots of a directory at the multiples of a period since 1970.
type SnapSchedule struct {
	_msgpack     struct{} `msgpack:",as_array"`
	Root         Ino      `json:"-"`
	EverySeconds uint32   `json:"every_seconds"` // 0: there is no schedule
	// It retains the last snapshots, and the last one of each of so many hours, days and so on, in UTC.
	Last    uint16 `json:"keep_last"`
	Hourly  uint16 `json:"keep_hourly"`
	Daily   uint16 `json:"keep_daily"`
	Weekly  uint16 `json:"keep_weekly"`
	Monthly uint16 `json:"keep_monthly"`
	Yearly  uint16 `json:"keep_yearly"`

	// These are the SnapTerms of it and its snapshots. Rank 0 fills in UID and Key, unless root sets it.
	UID        uint32 `json:"uid,omitempty" wire:"optional,4"`
	Key        string `json:"key,omitempty" wire:"optional,4"`
	Protected  bool   `json:"protected,omitempty" wire:"optional,4"`
	Expendable bool   `json:"expendable,omitempty" wire:"optional,4"`

	Paused bool `json:"paused,omitempty" wire:"optional,4"` // it takes no snapshots, as in the target of a mirror
}

// SnapSchedules is a page of the schedules at and below a directory.
type SnapSchedules struct {
	_msgpack struct{} `msgpack:",as_array"`
	List     []PlacedSchedule
	Next     Ino // 0 on the last page
}

// PlacedSchedule is one of them.
type PlacedSchedule struct {
	_msgpack struct{} `msgpack:",as_array"`
	Path     string   // from that directory, for which it is empty
	Schedule SnapSchedule
}

// Terms returns those fields.
func (s *SnapSchedule) Terms() SnapTerms {
	return SnapTerms{UID: s.UID, Key: s.Key, Protected: s.Protected, Expendable: s.Expendable}
}

// SetTerms replaces them.
func (s *SnapSchedule) SetTerms(t SnapTerms) {
	s.UID, s.Key, s.Protected, s.Expendable = t.UID, t.Key, t.Protected, t.Expendable
}

// Retained is the most snapshots that the schedule retains.
func (s *SnapSchedule) Retained() int {
	return int(s.Last) + int(s.Hourly) + int(s.Daily) + int(s.Weekly) + int(s.Monthly) + int(s.Yearly)
}

// SnapPart is what OpSnapRead returns of a dirfrag, besides its header.
type SnapPart uint8

// The parts.
const (
	SnapEntries SnapPart = iota // those after the key After
	SnapNamed                   // the entry Name
	SnapFrags                   // its fragments after the key After
	SnapChanged                 // like SnapEntries, but only the names that may differ in snapshot Other
	SnapRoot                    // in place of all that, the inode of the snapshot's root
)

// SnapRequest has the arguments of the operations on snapshots. Rank 0 serves them, but any rank
// serves OpSnapRead.
type SnapRequest struct {
	_msgpack struct{} `msgpack:",as_array"`
	Dir      Ino      // the root; in a read, a dirfrag; in a listing, 0 for all roots
	ID       SnapID
	Name     string
	Other    SnapID // in a listing: only later ones
	Nonce    uint64 // lets a create be sent again
	Part     SnapPart
	After    string
	Ticket   *FileTicket // of the dirfrag in that snapshot, for a restricted key
	Schedule *SnapSchedule
	Usage    bool // in a listing of one ID: reply with KeptBytes instead

	// In a listing:
	LeaseMs uint32 `wire:"optional,4"` // do not delete the snapshot Name for so long
	Details bool   `wire:"optional,4"`
	Named   string `wire:"optional,4"` // only the snapshots of this name
	Seek    Ino    `wire:"optional,4"` // reply with the Matches of this number instead
	// In an edit:
	Protect bool `wire:"optional,4"` // the new value, unless there is a Clone
	Clone   Ino  `wire:"optional,4"` // a directory that is being cloned from the snapshot

	Schedules bool `wire:"optional,4"` // in a listing: reply with those of the inodes after Other instead
	Owners    bool `wire:"optional,4"` // in a read: include SnapSettings.Owners

	Group *SnapGroup `wire:"optional,4"` // in a create
}

// SnapGroup has more roots for a create. All of them get the snapshot, or none.
type SnapGroup struct {
	_msgpack struct{} `msgpack:",as_array"`
	Others   []Ino
}

// MaxSnapLeaseMs limits SnapRequest.LeaseMs.
const MaxSnapLeaseMs = 1600

// SnapLatest as the Other of SnapChanged stands for the live tree, as far as it is stored.
const SnapLatest = ^SnapID(0)

// SnapReply has their results.
type SnapReply struct {
	_msgpack  struct{} `msgpack:",as_array"`
	Reason    string   // of an error
	Snapshots []Snapshot
	Schedule  *SnapSchedule
	KeptBytes uint64
	More      bool

	ID      SnapID // that was read
	Header  SnapHeader
	Entries []SnapEntry
	Next    string // with More: the next request's After
	// Unshared are fragments that snapshot Other lacks. All their names may differ, whatever their objects say.
	Unshared []Ino

	LeaseMs uint32      `wire:"optional,4"` // as granted
	Changed Time        `wire:"optional,4"` // when the directory last got or lost a snapshot, if known
	Matches []SnapMatch `wire:"optional,4"` // the likeliest first

	Schedules *SnapSchedules `wire:"optional,4"`
}

// SnapHeader summarises a dirfrag with its fragments, except for the remote ones.
type SnapHeader struct {
	_msgpack                 struct{} `msgpack:",as_array"`
	Entries, Subdirs         uint64
	Mtime, Ctime             Time
	RBytes, RFiles, RSubdirs uint64
	Moving                   bool // a split or merge is under way, so a name may be in any fragment

	RChange uint64 `wire:"optional,4"` // the change counter; 0: unknown
}

// SnapEntry is a name in a snapshot, or a fragment.
type SnapEntry struct {
	_msgpack struct{} `msgpack:",as_array"`
	Name     string
	Stat     InodeStat // with all xattrs and any inline data
	From     uint64    // of a fragment: its first cookie
	Remote   bool      // its inode was not embedded
	Denied   bool      // the key squashes root, and nobody else may read it

	Pool     string        `wire:"optional,4"` // the name of that in its layout, or of a directory's default
	Settings *SnapSettings `wire:"optional,4"` // of the root, and of a directory that has some
}

// SnapSettings are the layout and quotas that a directory had in a snapshot.
type SnapSettings struct {
	_msgpack struct{} `msgpack:",as_array"`
	Layout   Layout   // zero if it had none, except in the root
	Default  bool     // Layout is the cluster's, not the directory's own
	Limits   QuotaAmount
	GraceSec uint64       // 0: its tree was not counted by owner
	Owners   []OwnerQuota // in their order
	Digest   uint64       // of all that; 0 if it had none of it

	SoftLimits QuotaAmount `wire:"optional,6"` // Digest covers them too
}

// Messages by which rank 0 leads the other ranks through a change of the snapshot table.
const (
	TSnapRound Type = BasePeer + 0xf0 + iota
	TSnapAnswer
	TSnapLock
)

func init() {
	Register[SnapRound]()
	Register[SnapAnswer]()
	Register[SnapLock]()
}

// SnapPhase is what a round asks of a rank, besides knowing a version of the table.
type SnapPhase uint8

// The phases.
const (
	SnapSync    SnapPhase = iota + 1 // end any cut
	SnapPrepare                      // begin a cut, and have the covered writers flush
	SnapSettle                       // store the covered metadata
	SnapConfirm                      // after the thaw: did the rank stay frozen until then?
	SnapRelease                      // stop naming the snapshots that are being trimmed
	SnapVisits                       // of level 4: do the Visits whose directories the rank has
)

// SnapTask is what a SnapVisit does.
type SnapTask uint8

// The tasks.
const (
	VisitLocate SnapTask = iota + 1 // report the path
	VisitCheck                      // begin to compare the quotas above a root with their usage
	VisitClimb                      // go on with that, for the owners UID and GID
	VisitCharge                     // count KeptBytes against those quotas
)

// SnapVisit is work on an inode that any rank may have.
type SnapVisit struct {
	_msgpack  struct{} `msgpack:",as_array"`
	Ino       Ino
	Task      SnapTask
	UID, GID  uint32
	KeptBytes uint64
}

// SnapVisited is its result.
type SnapVisited struct {
	_msgpack  struct{} `msgpack:",as_array"`
	Index     uint32   // of the visit
	Gone      bool
	Next      Ino // the directory at which the task goes on, on any rank
	Path      string
	UID, GID  uint32 // of the root
	KeptBytes uint64 // that it is charged with
	Counted   bool   // a quota or the usage by owner covers it
	Exceeded  string // describes a quota that is
}

// SnapRound is repeated until it is answered.
type SnapRound struct {
	_msgpack struct{} `msgpack:",as_array"`
	Round    uint64   // rises
	Phase    SnapPhase
	Version  uint64     // of the table
	Rows     []Snapshot // changed by that version
	Cut      SnapID     // the first id of the cut
	Ranks    []Rank     // that take part
	BudgetNs int64      // of the freeze

	Visits []SnapVisit `wire:"optional,4"`
}

// SnapAnswer answers SnapRound.
type SnapAnswer struct {
	_msgpack struct{} `msgpack:",as_array"`
	Round    uint64
	Failure  string // ends the attempt
	Worked   bool   // settle: the rank had something to store
	Barrier  Epoch
	Roots    []SnapRootReport

	Visited []SnapVisited `wire:"optional,4"`
	Grown   []SnapID      `wire:"optional,4"` // the rank's writes have named these since its last answer
}

// SnapRootReport is what a rank knows of one root of a cut.
type SnapRootReport struct {
	_msgpack     struct{} `msgpack:",as_array"`
	Ino          Ino
	Refusal      string
	Dentry       []byte // from the root's rank, as are the following fields
	Path         string
	Bytes, Files uint64

	Spoiled string `wire:"optional,4"` // why this attempt would not show one instant
}

// SnapLock carries a message of the isnap lock of a cut.
type SnapLock struct {
	_msgpack struct{} `msgpack:",as_array"`
	Cut      SnapID
	Msg      uint8 // a locker.Msg
}

// WireType implements Message.
func (*SnapRound) WireType() Type { return TSnapRound }

// WireType implements Message.
func (*SnapAnswer) WireType() Type { return TSnapAnswer }

// WireType implements Message.
func (*SnapLock) WireType() Type { return TSnapLock }

// OnSnapshots reports whether the operation takes a SnapRequest.
func (o Op) OnSnapshots() bool { return o == OpSnapList || o == OpSnapRead || o.ChangesSnapshots() }

// ChangesSnapshots reports whether it needs a key that MaySnapshot.
func (o Op) ChangesSnapshots() bool {
	return o >= OpSnapCreate && o <= OpSnapSchedule || o == OpSnapEdit || o == OpSnapGroup
}

// MaySnapshot reports whether the key may take and delete snapshots. id may be nil.
func (id *Identity) MaySnapshot() bool { return !id.Restricted() || id.Snapshots }

// SnapSummary is an element of the JSON array in SnapDetailsXattr.
type SnapSummary struct {
	ID      SnapID       `json:"id"`
	Terms   *SnapTerms   `json:"terms,omitempty"`
	Details *SnapDetails `json:"details,omitempty"`
}
