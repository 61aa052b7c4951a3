package record

import (
	"encoding/binary"

	"github.com/capstan-fs/capstan/internal/base/must"
	"github.com/capstan-fs/capstan/internal/base/xattr"
	"github.com/capstan-fs/capstan/wire"
)

// Mark says that an inode and all below it may be in the snapshots of a directory, up to an id.
type Mark struct {
	Root wire.Ino // 0: of any directory
	ID   wire.SnapID
}

// Snaps is the content of Extra.Snaps.
type Snaps struct {
	Marks   []Mark
	Origins []wire.Origin
}

// DecodeSnaps reads that field.
func DecodeSnaps(b []byte) (Snaps, error) {
	if len(b) == 0 {
		return Snaps{}, nil
	}
	var s Snaps
	err := wire.Unmarshal(b, &s)
	return s, err
}

// HasSnaps reports whether the inode has marks or origins.
func (v *Inode) HasSnaps() bool { return v.extra != nil && len(v.extra.Snaps) > 0 }

// Snapshots returns a copy of them.
func (v *Inode) Snapshots() Snaps {
	if !v.HasSnaps() {
		return Snaps{}
	}
	s, err := DecodeSnaps(v.extra.Snaps)
	must.NoErr(err, "DecodeDentry has accepted the marks of %v", v.Ino)
	return s
}

// SetMarks replaces the marks.
func (v *Inode) SetMarks(marks []Mark) { v.setSnaps(Snaps{marks, v.Snapshots().Origins}) }

// SetOrigins replaces the origins, and limits what they provide to size bytes.
func (v *Inode) SetOrigins(origins []wire.Origin, size uint64) {
	s := Snaps{Marks: v.Snapshots().Marks}
	for _, o := range origins {
		s.Origins = append(s.Origins, wire.Origin{Ino: o.Ino, Snap: o.Snap, Size: min(o.Size, size)})
	}
	v.setSnaps(s)
}

func (v *Inode) setSnaps(s Snaps) {
	if len(s.Marks)+len(s.Origins) > 0 {
		b, err := wire.Append(nil, new(s))
		must.NoErr(err, "encode the marks of %v", v.Ino)
		v.ensureExtra().Snaps = b
	} else if v.HasSnaps() {
		v.extra.Snaps = nil
		v.dropEmptyExtra()
	}
}

// keptXattr is the hidden xattr with KeptBytes, in eight big-endian bytes.
const keptXattr = HiddenXattrs + "kept"

// KeptBytes is what the snapshots that users have taken of a directory keep. The statistics count it
// like the directory's xattrs, and so do quotas.
func (v *Inode) KeptBytes() uint64 {
	if v.Mode&ModeType != ModeDir {
		return 0
	}
	if value, _ := v.Xattr(keptXattr); len(value) == 8 {
		return binary.BigEndian.Uint64(value)
	}
	return 0
}

// SetKeptBytes changes it.
func (v *Inode) SetKeptBytes(n uint64) {
	if n == 0 {
		v.Xattrs = xattr.Drop(v.Xattrs, keptXattr)
	} else {
		v.Xattrs = xattr.Set(v.Xattrs, keptXattr, binary.BigEndian.AppendUint64(nil, n))
	}
}
