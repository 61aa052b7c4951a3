package record

import (
	"github.com/capstan-fs/capstan/internal/base/must"
	"github.com/capstan-fs/capstan/internal/base/xattr"
	"github.com/capstan-fs/capstan/wire"
)

// Hidden xattrs of files. Each value is a msgpack array of its struct.
const (
	movingXattr    = HiddenXattrs + "moving"
	movedXattr     = HiddenXattrs + "moved"
	abandonedXattr = HiddenXattrs + "abandoned"
)

// Move says that a file may have objects in a pool that its layout does not name.
type Move struct {
	Pool uint32
	End  uint64 // they have no data past this offset of the file
	// Owner may be writing them. If it is not zero, they are removed only after a fence.
	Owner wire.Instance
	// Copying says that Owner may still switch the file to Pool. The remaining fields apply only then.
	Copying bool
	ID      uint64
	Change  uint64     // of the inode, when the copy began
	Epoch   wire.Epoch // of the OSDMap, likewise
}

// Moved is what a file remembers of its completed moves.
type Moved struct {
	Count    uint64
	WasClone bool
}

// Abandoned has the lowest and the highest fence of a file's evicted writers.
type Abandoned struct{ First, Last wire.Epoch }

// DecodeMove reads the Move among an inode's xattrs. It reports false if there is none that can be read.
func DecodeMove(xattrs []wire.KV) (Move, bool) {
	return hidden[Move](&Inode{Xattrs: xattrs}, movingXattr)
}

// Move returns that of a file, if it has one.
func (v *Inode) Move() (Move, bool) { return hidden[Move](v, movingXattr) }

// Moving reports whether it has one.
func (v *Inode) Moving() bool {
	_, has := v.Move()
	return has
}

// SetMove replaces it.
func (v *Inode) SetMove(m Move) { setHidden(v, movingXattr, m) }

// EndMove removes it.
func (v *Inode) EndMove() { v.Xattrs = orNil(xattr.Drop(v.Xattrs, movingXattr)) }

// Moved is zero for a file that has never changed its pool with data.
func (v *Inode) Moved() Moved {
	m, _ := hidden[Moved](v, movedXattr)
	return m
}

// SwitchPool makes the copy in another pool the file's data. That includes what was inline or inherited.
func (v *Inode) SwitchPool(pool uint32) {
	layout := v.Layout()
	origins := v.Snapshots().Origins
	moved := v.Moved()
	setHidden(v, movedXattr, Moved{Count: moved.Count + 1, WasClone: moved.WasClone || len(origins) > 0})
	v.SetMove(Move{Pool: layout.Pool, End: max(v.Size, v.Reach)})
	v.Xattrs = xattr.Drop(v.Xattrs, abandonedXattr)
	v.SetOrigins(origins, 0)
	v.SetInline(nil)
	v.Reach = v.Size
	layout.Pool = pool
	v.SetLayout(layout)
}

// Abandoned is zero unless a writer of the file has been evicted.
func (v *Inode) Abandoned() Abandoned {
	a, _ := hidden[Abandoned](v, abandonedXattr)
	return a
}

// NoteAbandoned records the fence of such a writer.
func (v *Inode) NoteAbandoned(fence wire.Epoch) {
	a := v.Abandoned()
	if a.First == 0 || v.ChangedSince(a.Last) { // the earlier claims have ended
		a = Abandoned{First: fence}
	}
	setHidden(v, abandonedXattr, Abandoned{First: min(a.First, fence), Last: max(a.Last, fence)})
}

// hidden decodes a hidden xattr. Those sort first, so most inodes cost one comparison at most.
func hidden[T Move | Moved | Abandoned](v *Inode, key string) (value T, found bool) {
	for i := 0; i < len(v.Xattrs) && v.Xattrs[i].Key <= key; i++ {
		var decoded T
		if v.Xattrs[i].Key == key && wire.Unmarshal(v.Xattrs[i].Val, &decoded) == nil {
			return decoded, true
		}
	}
	return value, false
}

func setHidden[T Move | Moved | Abandoned](v *Inode, key string, value T) {
	encoded, err := wire.Append(nil, &value)
	must.NoErr(err, "encode %s of %v", key, v.Ino)
	v.Xattrs = xattr.Set(v.Xattrs, key, encoded)
}
