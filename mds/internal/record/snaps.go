package record

import (
	"github.com/capstan-fs/capstan/internal/base/must"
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
