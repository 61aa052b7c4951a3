package wire

// Layout maps the bytes of a file to objects, as in CephFS. Units of StripeUnit bytes go to
// StripeCount objects in turn. When those have ObjectSize bytes, the next object set begins.
// Any range of the file is one contiguous range of each object.
type Layout struct {
	_msgpack    struct{} `msgpack:",as_array"`
	Pool        uint32
	ObjectSize  uint32 // 0: the inode has no data objects
	StripeUnit  uint32
	StripeCount uint32
}

// Limits of a layout.
const (
	MinStripeUnit  = 64 << 10
	MaxStripeCount = 1024
)

// Xattrs that show and set layouts. Each also has fields, as in ceph.dir.layout.pool.
const (
	DirLayoutXattr  = "ceph.dir.layout"
	FileLayoutXattr = "ceph.file.layout"
)

// PlainLayout fills one object after the other.
func PlainLayout(pool, objectSize uint32) Layout {
	return Layout{Pool: pool, ObjectSize: objectSize, StripeUnit: objectSize, StripeCount: 1}
}

// Striped reports whether pool and object size are not enough to find the data.
func (l Layout) Striped() bool { return l.StripeCount > 1 }

// Valid reports whether a user may choose these sizes.
func (l Layout) Valid() bool {
	return l.StripeUnit > 0 && l.StripeUnit%MinStripeUnit == 0 &&
		l.ObjectSize > 0 && l.ObjectSize%l.StripeUnit == 0 && l.ObjectSize <= MaxObjectBytes &&
		l.StripeCount > 0 && l.StripeCount <= MaxStripeCount
}

// Run is how many consecutive bytes of the file lie in one object.
func (l Layout) Run() uint64 {
	if l.Striped() {
		return uint64(l.StripeUnit)
	}
	return uint64(l.ObjectSize)
}

func (l Layout) geometry() (run, count, setBytes uint64) {
	count = uint64(max(l.StripeCount, 1))
	return l.Run(), count, count * uint64(l.ObjectSize)
}

// Locate returns the object of a file offset, the offset in it, and how many bytes follow there.
func (l Layout) Locate(off uint64) (index, at, n uint64) {
	run, count, setBytes := l.geometry()
	unit := off % setBytes / run
	return off/setBytes*count + unit%count, unit/count*run + off%run, run - off%run
}

// FileOffset is the inverse of Locate.
func (l Layout) FileOffset(index, at uint64) uint64 {
	run, count, setBytes := l.geometry()
	return index/count*setBytes + (at/run*count+index%count)*run + at%run
}

// FileEnd returns the least size of a file that has size bytes in an object.
func (l Layout) FileEnd(index, size uint64) uint64 {
	if size == 0 {
		return l.FileOffset(index, 0)
	}
	return l.FileOffset(index, size-1) + 1
}

// Below returns how many bytes of an object lie before a file offset.
func (l Layout) Below(index, off uint64) uint64 {
	run, count, _ := l.geometry()
	past := off - min(off, l.FileOffset(index, 0))
	return min(past/(run*count)*run+min(past%(run*count), run), uint64(l.ObjectSize))
}

// Objects returns a range of indexes with all objects of the bytes [off, end). With striping, some
// in its first and last object set may hold none of them.
func (l Layout) Objects(off, end uint64) (from, to uint64) {
	if off >= end || l.ObjectSize == 0 {
		return 0, 0
	}
	run, count, setBytes := l.geometry()
	last := end - 1
	if off/(run*count) == last/(run*count) { // one stripe
		from, _, _ = l.Locate(off)
		to, _, _ = l.Locate(last)
		return from, to + 1
	}
	return off / setBytes * count, last/setBytes*count + min(last%setBytes/run+1, count)
}

// FileLayout returns the layout that st shows. Its ObjectSize is 0 if it shows none.
func (st *InodeStat) FileLayout() Layout {
	if st.Striping != nil {
		return *st.Striping
	}
	return PlainLayout(st.Pool, st.ObjectSize)
}

// SetFileLayout shows l. Clients of 0.1.0 see no object size of a striped file, and refuse its I/O.
func (st *InodeStat) SetFileLayout(l Layout) {
	st.Pool, st.ObjectSize, st.Striping = l.Pool, l.ObjectSize, nil
	if l != PlainLayout(l.Pool, l.ObjectSize) {
		st.Striping = new(l)
	}
	if l.Striped() {
		st.ObjectSize = 0
	}
}
