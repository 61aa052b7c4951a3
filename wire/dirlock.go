package wire

// TDirLock is the type of DirLock.
const TDirLock Type = BasePeer + 0xe2

func init() { Register[DirLock]() }

// DirLock is a message between a directory's auth rank and a rank with a replica of one of its locks
// (docs/internals/ranks.md).
type DirLock struct {
	_msgpack struct{} `msgpack:",as_array"`
	Lock     DirLockType
	Op       DirLockOp
	Ino      Ino
	ID       uint64 // of the replica; rises across all holders of the auth rank
	Request  uint64 // numbers a ReplicaDiscover, and is repeated by its answer
	Auth     Rank   // ReplicaRedirect: the rank to ask, or NoRank
	State    string // ReplicaGrant: the replica's first state
	Msg      uint8  // ReplicaTell and ReplicaAnswer: a message of the lock tables

	Policy  *Upper   // ipolicy, whenever the replica becomes readable
	Frags   []PartAt // idft, likewise
	Stat    FragStat // ifile, when the replica confirms or stops writing
	Roots   []Ino    // inest: the subtrees to report; none stands for the hard-linked files
	Timeout int64    // inest: nanoseconds that the gather lasts; 0 outside a gather

	KeepDelegations bool `wire:"optional,3"` // inest: the gather may miss asynchronous operations
}

// WireType implements Message.
func (*DirLock) WireType() Type { return TDirLock }

// DirLockType names a replicated lock.
type DirLockType uint8

// The replicated locks.
const (
	DirLockPolicy DirLockType = iota
	DirLockFile
	DirLockNest
	DirLockFragTree
)

// DirLockOp says what a DirLock does.
type DirLockOp uint8

// The auth rank sends the first four operations and receives the others.
const (
	ReplicaGrant    DirLockOp = iota // starts a replica
	ReplicaRedirect                  // refuses one
	ReplicaTell                      // carries a lock message
	ReplicaRevoke                    // ends a replica
	ReplicaDiscover                  // asks for a replica
	ReplicaConfirm                   // accepts one that was not asked for
	ReplicaAnswer                    // carries a lock message
	ReplicaRelease                   // gives a replica up
)

// FragStat is the sum of the counts and times of some fragments of a directory.
type FragStat struct {
	_msgpack                 struct{} `msgpack:",as_array"`
	Entries, Subdirs, Change uint64
	Mtime, Ctime             Time
}

// Add includes more fragments.
func (s *FragStat) Add(o FragStat) {
	s.Entries += o.Entries
	s.Subdirs += o.Subdirs
	s.Change += o.Change
	s.Mtime, s.Ctime = MaxTime(s.Mtime, o.Mtime), MaxTime(s.Ctime, o.Ctime)
}
