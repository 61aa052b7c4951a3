package mds

import (
	"github.com/capstan-fs/capstan/internal/base/owners"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// The records as tools see them. These declarations are released API, so they stay in this package.
// They have the layout of the types in internal/record, which documents the fields.

type (
	dentryKind uint8
	moveState  uint8
	partState  uint8
)

// These have no field of a type of this package, so they need not repeat their fields.
type (
	backRec     record.Backpointer
	nestRec     record.Rstat
	chargeRec   record.Charge
	indexRec    record.Location
	doneReq     record.Completed
	entryHeader record.EntryHeader
	entryDentry record.EntryDentry
)

type inodeRec struct {
	Ino        wire.Ino
	Mode       uint32
	UID, GID   uint32
	Nlink      uint32
	Rdev       uint32
	TimeSeq    uint32 `msgpack:"-"`
	Size       uint64
	Sparse     bool
	TruncSeq   uint32
	CutFrom    uint64
	Atime      wire.Time
	Mtime      wire.Time
	Ctime      wire.Time
	Btime      wire.Time
	Change     uint64
	Target     string
	Pool       uint32
	ObjectSize uint32
	Xattrs     []wire.KV
	Ranges     []rangeRec
	Backs      []backRec
	Reach      uint64
	Room       *inodeRoom `msgpack:"-"`
}

type inodeRoom struct {
	Inline []byte
	Quota  []uint64
	Pin    int32
	Snaps  []byte
	Nest   *nestRec

	XattrBytes uint32 `wire:"optional,3"`
	Links      uint32 `wire:"optional,3"`
	Edited     bool   `wire:"optional,3"`

	ChargesOwners bool `wire:"optional,3"`
}

type inodeDisk struct {
	inodeRec
	inodeRoom
	TimeSeq uint32
}

type rangeRec struct {
	Session SessionKey
	Max     uint64
}

type dentryRec struct {
	Version uint64
	Hash    uint64
	Kind    dentryKind
	Ino     wire.Ino
	Type    uint32
	Inode   *inodeDisk
	Charge  *chargeRec
	Nest    *nestRec
	At      int32
}

type headerRec struct {
	Version uint64
	Entries uint64
	Subdirs uint64
	Mtime   wire.Time
	Ctime   wire.Time
	Change  uint64
	nestRec
	Of    wire.Ino
	Frags uint32
	From  wire.Ino
	Whole bool

	OwnerMode   owners.Mode `wire:"optional,3"`
	OwnersDelta bool        `wire:"optional,3"`
}

type entryRec struct {
	Session  SessionKey
	Tid      wire.Tid
	Ino      wire.Ino
	Oldest   wire.Tid
	Dentries []entryDentry
	Headers  []entryHeader
	Opened   []sessionRec
	Closed   []SessionKey
	InoEnd   wire.Ino
	Tables   *tablesRec
	Moves    []moveRec
	Parts    []partRec
}

type sessionRec struct {
	Instance wire.Instance
	Host     string
	Oldest   wire.Tid
	Done     []doneReq
}

type tablesRec struct {
	Sessions []sessionRec
	InoEnd   wire.Ino
	InoMax   wire.Ino
	Owing    []wire.Ino
	Moves    []moveRec
	Parts    []partRec
}

type moveRec struct {
	Ino     wire.Ino
	State   moveState
	Rank    wire.Rank
	Attempt uint64
	Named   bool
	Parent  wire.Ino
	Name    string
	Path    string
	Pin     int32
	Dentry  []byte
	Header  []byte
	Bounds  []wire.Bound
}

type partRec struct {
	State partState
	By    wire.Rank
	ID    uint64
	Left  []wire.Rank
	Path  string
	Part  []byte
}

func (*dentryRec) WireVersion() byte { return record.DentryVersion }
func (*headerRec) WireVersion() byte { return record.HeaderVersion }
func (*entryRec) WireVersion() byte  { return record.EntryVersion }

func (v *nestRec) String() string { return (*record.Rstat)(v).String() }

// Over reports whether the record removes a row of the subtree table.
func (m *moveRec) Over() bool { return m.State == moveState(record.NoSubtree) }

// Taken reports whether this rank has the directory and another has its dentry.
func (m *moveRec) Taken() bool { return m.State == moveState(record.Imported) }

// Pending reports whether the directory is being imported.
func (m *moveRec) Pending() bool { return m.State == moveState(record.Importing) }

// Apart reports whether rank by has both the directory and its dentry, but has yet to link them.
func (m *moveRec) Apart(by wire.Rank) bool { return m.Taken() && m.Rank == by }

// Promised reports whether the transaction is prepared and its outcome unknown.
func (v *partRec) Promised() bool { return v.State == partState(record.Prepared) }

// About lists the inodes of a prepared transaction.
func (v *partRec) About() (out []wire.Ino) {
	m := &wire.Prepare{}
	if wire.Unmarshal(v.Part, m) != nil {
		return nil
	}
	for _, n := range m.Names {
		out = append(out, n.Was.Ino, n.Now.Ino)
	}
	for _, x := range m.Inodes {
		out = append(out, x.Ino)
	}
	return out
}

// decodeView decodes a record into its view V. What V cannot read goes to the rank's decoder, which
// upgrades an older version or names the error.
func decodeView[V, R any](b []byte, decode func([]byte) (R, error)) (view V, err error) {
	if wire.Unmarshal(b, &view) == nil {
		return view, nil
	}
	var upgraded V
	rec, err := decode(b)
	if err == nil {
		err = wire.Unmarshal(EncodeRecord(&rec), &upgraded)
	}
	return upgraded, err
}

// LayoutOf returns the layout of a stored inode, for tools. Its ObjectSize is 0 if it has none.
func LayoutOf(in *InodeRecord) wire.Layout {
	return (&record.Inode{Pool: in.Pool, ObjectSize: in.ObjectSize, Xattrs: in.Xattrs}).Layout()
}

// SetLayout changes the layout of a stored inode, for tools.
func SetLayout(in *InodeRecord, l wire.Layout) {
	v := record.Inode{Mode: in.Mode, Xattrs: in.Xattrs}
	v.SetLayout(l)
	in.Pool, in.ObjectSize = v.Pool, v.ObjectSize
	in.Xattrs = v.Xattrs
}
