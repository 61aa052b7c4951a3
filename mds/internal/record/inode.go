// Package record defines what a rank stores in its journal, its dirfrag objects and the inode index,
// and reads the older versions. A record is a version byte and a msgpack array (docs/formats.md).
//
//	object <ino>.00000000.dir   xattr "header"      Header
//	                            omap "<name>_head"  Dentry, with the Inode if it is primary
//	object index.<ino/4096>     omap "<ino>"        Location
//	journal                                         Entry
//
// Package mds declares the same layouts for tools. A new field goes into both, and into encode.go if
// its record is encoded by hand.
package record

import (
	"encoding/binary"

	"github.com/capstan-fs/capstan/wire"
)

// File type bits of a mode.
const (
	ModeType   = 0o170000
	ModeSocket = 0o140000
	ModeLink   = 0o120000
	ModeReg    = 0o100000
	ModeBlock  = 0o060000
	ModeDir    = 0o040000
	ModeChar   = 0o020000
	ModeFifo   = 0o010000
	ModeSUID   = 0o4000
	ModeSGID   = 0o2000
	ModeSticky = 0o1000
	ModePerm   = 0o7777
)

// Inode is the durable state of an inode. A directory's entry count, mtime and change counter are
// in its Header instead, so that a create does not rewrite the parent's inode.
type Inode struct {
	Ino        wire.Ino
	Mode       uint32
	UID, GID   uint32
	Nlink      uint32 // of a directory: 1, or 0 once removed; stat shows a computed count
	Rdev       uint32
	TimeSeq    uint32 `msgpack:"-"` // rises when mtime or atime is set; stored last, but fills padding here
	Size       uint64
	Sparse     bool
	TruncSeq   uint32
	CutFrom    uint64 // if not 0, objects between Size and here must still be truncated (4.15)
	Atime      wire.Time
	Mtime      wire.Time
	Ctime      wire.Time
	Btime      wire.Time
	Change     uint64
	Target     string // of a symlink
	Pool       uint32
	ObjectSize uint32
	Xattrs     []wire.KV // sorted by key; includes ACLs
	Ranges     []Range
	Backs      []Backpointer // the first InlineBacks of AllBacks
	Reach      uint64        // no data lies at or past this offset
	extra      *Extra
}

// Extra holds the fields that few inodes use. In the cache the others pay one pointer for them.
type Extra struct {
	lists *largeLists // not stored

	Inline []byte   // all data of a small file; never changed in place
	Quota  []uint64 // see Limits
	Pin    int32
	Snaps  []byte // see the type Snaps
	Nest   *Rstat

	XattrBytes uint32 `wire:"optional,3"` // this and Links: see Charge
	Links      uint32 `wire:"optional,3"`
	Edited     bool   `wire:"optional,3"` // see Inode.Edited

	ChargesOwners bool `wire:"optional,3"` // see Inode.ChargesOwners
}

// Range is a client's write range [0, Max) (4.9).
type Range struct {
	Session uint64
	Max     uint64
}

// StoredInode is an inode as it is decoded.
type StoredInode struct {
	Inode
	Extra
	TimeSeq uint32
}

// Cached returns the compact form that the cache keeps.
func (v *StoredInode) Cached() Inode {
	in := v.Inode
	in.TimeSeq = v.TimeSeq
	if !v.empty() {
		in.extra = new(v.Extra)
	}
	in.Xattrs, in.Ranges, in.Backs = orNil(in.Xattrs), orNil(in.Ranges), orNil(in.Backs)
	in.spillBacks()
	return in
}

func orNil[T any](list []T) []T {
	if len(list) == 0 {
		return nil
	}
	return list
}

func (v *Extra) empty() bool {
	return v.lists == nil && len(v.Inline) == 0 && len(v.Quota) == 0 && v.Pin == 0 && len(v.Snaps) == 0 && v.Nest == nil &&
		v.XattrBytes == 0 && v.Links == 0 && !v.Edited && !v.ChargesOwners
}

func (v *Inode) ensureExtra() *Extra {
	if v.extra == nil {
		v.extra = &Extra{}
	}
	return v.extra
}

func (v *Inode) dropEmptyExtra() {
	if v.extra.empty() {
		v.extra = nil
	}
}

// Inline returns the data of a file that has it in its inode, or nil.
func (v *Inode) Inline() []byte {
	if v.extra == nil || len(v.extra.Inline) == 0 {
		return nil
	}
	return v.extra.Inline
}

// SetInline changes it.
func (v *Inode) SetInline(data []byte) {
	v.ensureExtra().Inline = data
	v.dropEmptyExtra()
}

// Limits returns the quota of a directory.
func (v *Inode) Limits() wire.QuotaAmount {
	if v.extra == nil || len(v.extra.Quota) < 2 {
		return wire.QuotaAmount{}
	}
	return wire.QuotaAmount{Bytes: v.extra.Quota[0], Files: v.extra.Quota[1]}
}

// SetLimits changes it. A soft limit ends with its hard limit.
func (v *Inode) SetLimits(limit wire.QuotaAmount) {
	soft, since := v.SoftLimits()
	v.setQuota(limit, soft.Under(limit), since.Under(limit))
}

// SoftLimits returns the soft limits of a directory, and since when each is exceeded, as in wire.OwnerQuota.
func (v *Inode) SoftLimits() (soft, overSince wire.QuotaAmount) {
	if v.extra == nil || len(v.extra.Quota) < 6 {
		return soft, overSince
	}
	q := v.extra.Quota
	return wire.QuotaAmount{Bytes: q[2], Files: q[3]}, wire.QuotaAmount{Bytes: q[4], Files: q[5]}
}

// SetSoftLimits changes them.
func (v *Inode) SetSoftLimits(soft, overSince wire.QuotaAmount) {
	v.setQuota(v.Limits(), soft, overSince)
}

func (v *Inode) setQuota(hard, soft, overSince wire.QuotaAmount) {
	v.ensureExtra().Quota = nil
	if !hard.IsZero() {
		v.extra.Quota = []uint64{hard.Bytes, hard.Files}
	}
	if !hard.IsZero() && !soft.IsZero() {
		v.extra.Quota = append(v.extra.Quota, soft.Bytes, soft.Files, overSince.Bytes, overSince.Files)
	}
	v.dropEmptyExtra()
}

// Rstat returns what the parent counts for a directory, or the charged dentry for a linked file.
func (v *Inode) Rstat() Rstat {
	if v.extra == nil || v.extra.Nest == nil {
		return Rstat{}
	}
	return *v.extra.Nest
}

// SetRstat changes it.
func (v *Inode) SetRstat(n Rstat) {
	if v.ensureExtra().Nest == nil {
		v.extra.Nest = &Rstat{}
	}
	*v.extra.Nest = n
}

// DropRstat records that the inode is counted nowhere.
func (v *Inode) DropRstat() {
	if v.extra != nil {
		v.extra.Nest = nil
		v.dropEmptyExtra()
	}
}

// ExportPin returns the rank that a directory is pinned to, plus 1; 0 if it has no pin.
func (v *Inode) ExportPin() int32 {
	if v.extra == nil {
		return 0
	}
	return v.extra.Pin
}

// SetExportPin changes it.
func (v *Inode) SetExportPin(pin int32) {
	v.ensureExtra().Pin = pin
	v.dropEmptyExtra()
}

// SetAtime sets the access time, overriding earlier flushes.
func (v *Inode) SetAtime(t wire.Time) {
	v.Atime = t
	v.TimeSeq++
}

// MergeTimes applies the times of a cap flush. TimeSeq makes the order of arrival irrelevant: a
// flush from before the times were set changes none, and one that sets them may move them back.
func (v *Inode) MergeTimes(m *wire.CapUpdate) {
	if m.TimeSeq < v.TimeSeq {
		return
	}
	if m.Set&wire.SetMtime != 0 {
		if m.TimeSeq > v.TimeSeq {
			v.Mtime = m.Attr.Mtime
		}
		v.Mtime = wire.MaxTime(v.Mtime, m.Attr.Mtime)
	}
	if m.Set&wire.SetAtime != 0 {
		v.Atime = m.Attr.Atime
	}
	v.TimeSeq = m.TimeSeq
}

// Xattr returns the value of an xattr.
func (v *Inode) Xattr(key string) ([]byte, bool) {
	for i := range v.Xattrs {
		if v.Xattrs[i].Key == key {
			return v.Xattrs[i].Val, true
		}
	}
	return nil, false
}

// Flags returns the flags of chattr(1), which are stored as a hidden xattr of four bytes.
func (v *Inode) Flags() wire.InodeFlags {
	if val, _ := v.Xattr(wire.InodeFlagsXattr); len(val) == 4 {
		return wire.InodeFlags(binary.BigEndian.Uint32(val))
	}
	return 0
}

// Attr returns the attributes. Those of a directory lack what its header has.
func (v *Inode) Attr() wire.Attr {
	return wire.Attr{Mode: v.Mode, UID: v.UID, GID: v.GID, Nlink: v.Nlink, Rdev: v.Rdev, Size: v.Size, Sparse: v.Sparse,
		Atime: v.Atime, Mtime: v.Mtime, Ctime: v.Ctime, Btime: v.Btime, Change: v.Change}
}
