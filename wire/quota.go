package wire

// Messages about quotas.
const (
	TQuotaNotice Type = BaseMDS + 0x30 + iota
	TQuotaRecall
	TQuotaRelease
)

func init() {
	Register[QuotaNotice]()
	Register[QuotaRecall]()
	Register[QuotaRelease]()
}

// The virtual xattrs that hold the limits of a directory.
const (
	QuotaBytesXattr = "ceph.quota.max_bytes"
	QuotaFilesXattr = "ceph.quota.max_files"
)

// RealmUnlinked is the InodeStat.Realm of an inode without a name.
const RealmUnlinked = ^Ino(0)

// QuotaAmount is a limit, a usage or an allowance. In a limit, zero means unlimited.
type QuotaAmount struct {
	_msgpack struct{} `msgpack:",as_array"`
	Bytes    uint64
	Files    uint64 // directories count too
}

// IsZero reports whether both parts are zero.
func (a QuotaAmount) IsZero() bool { return a == QuotaAmount{} }

// Covers reports whether neither part of b is larger than that of a.
func (a QuotaAmount) Covers(b QuotaAmount) bool { return a.Bytes >= b.Bytes && a.Files >= b.Files }

// Plus adds without overflowing.
func (a QuotaAmount) Plus(b QuotaAmount) QuotaAmount {
	return QuotaAmount{Bytes: a.Bytes + min(b.Bytes, ^a.Bytes), Files: a.Files + min(b.Files, ^a.Files)}
}

// Minus subtracts, and stops at zero.
func (a QuotaAmount) Minus(b QuotaAmount) QuotaAmount {
	return QuotaAmount{Bytes: a.Bytes - min(a.Bytes, b.Bytes), Files: a.Files - min(a.Files, b.Files)}
}

// Under returns the parts of a that limit restricts.
func (a QuotaAmount) Under(limit QuotaAmount) QuotaAmount {
	return QuotaAmount{Bytes: a.Bytes * min(limit.Bytes, 1), Files: a.Files * min(limit.Files, 1)}
}

// QuotaRequest is the argument of OpQuota. If Need does not fit, the reply is EDQUOT, or EAGAIN if
// it may fit once the operations in progress have ended.
type QuotaRequest struct {
	_msgpack struct{}    `msgpack:",as_array"`
	Need     QuotaAmount // the least allowance to grant
	Usage    bool        // report the exact usage

	// Join asks to be included in the next recall, also without an allowance.
	Join bool `wire:"optional,3"`
	// Uncounted adds that the client has usage for which it has spent no allowance of this rank.
	Uncounted bool `wire:"optional,3"`
	// Owner selects the quota of a user or group in the directory, in place of its own.
	Owner Owner `wire:"optional,3"`
	// Report asks for the usage by owner.
	Report *OwnerQuery `wire:"optional,3"`
}

// QuotaReply describes a directory's quota.
type QuotaReply struct {
	_msgpack struct{} `msgpack:",as_array"`
	Parent   Ino      // the InodeStat.Realm of the directory's parent
	Limit    QuotaAmount
	Used     QuotaAmount // if asked for
	Grant    QuotaAmount // adds to the client's allowance

	Policy OwnerPolicy  `wire:"optional,3"`
	Report *OwnerReport `wire:"optional,3"`
}

// QuotaNotice says that some quota has changed. A rank sends it to its clients and to rank 0, with
// which every client has a session.
type QuotaNotice struct {
	_msgpack struct{} `msgpack:",as_array"`
}

// QuotaRecall takes a client's allowance back.
type QuotaRecall struct {
	_msgpack struct{} `msgpack:",as_array"`
	Ino      Ino
	Seq      uint64 // 0: the directory has left the rank, and no answer is due

	// Poll asks for the unlinked files only. The client keeps its allowance and its buffers.
	Poll  bool  `wire:"optional,3"`
	Owner Owner `wire:"optional,3"` // as in QuotaRequest
}

// QuotaRelease answers QuotaRecall once the ranks know of all that the client has used, except for
// the amounts below.
type QuotaRelease struct {
	_msgpack struct{} `msgpack:",as_array"`
	Ino      Ino
	Seq      uint64
	Busy     QuotaAmount // of operations in progress, which the ranks may have counted by now
	Unlinked QuotaAmount // of open files without a name

	// Listed names those, so that one which several clients hold counts once.
	Listed *UnlinkedFiles `wire:"optional,3"`
	// Stay asks to be included in the next recall.
	Stay  bool  `wire:"optional,3"`
	Owner Owner `wire:"optional,3"` // as in QuotaRequest
}

// UnlinkedFiles is a list of at most MaxUnlinkedFiles. It is a struct of its own so that QuotaRelease
// stays comparable, as released.
type UnlinkedFiles struct {
	_msgpack struct{} `msgpack:",as_array"`
	Files    []UnlinkedFile
}

// MaxUnlinkedFiles limits UnlinkedFiles.
const MaxUnlinkedFiles = 4096

// UnlinkedFile is an open file without a name.
type UnlinkedFile struct {
	_msgpack struct{} `msgpack:",as_array"`
	Ino      Ino
	Bytes    uint64 // its size and its xattrs
}

// WireType implements Message.
func (*QuotaNotice) WireType() Type { return TQuotaNotice }

// WireType implements Message.
func (*QuotaRecall) WireType() Type { return TQuotaRecall }

// WireType implements Message.
func (*QuotaRelease) WireType() Type { return TQuotaRelease }
