package record

import (
	"reflect"
	"unsafe"
)

// Sizes on the heap. Map slots count as two thirds full.
var (
	extraCost = HeapSize[Extra]() + HeapSize[Rstat]()
	listsCost = HeapSize[largeLists]()
	backCost  = HeapSize[backNode]() + 33*3/2
)

// HeapSize is what the allocator takes for a T that has pointers.
func HeapSize[T any]() int64 {
	words := (reflect.TypeFor[T]().Size() + 7) / 8
	return int64(cap(append([]*byte(nil), make([]*byte, words)...))) * 8
}

// ByteSize is the same for n bytes without pointers.
func ByteSize(n int) int64 {
	switch {
	case n == 0:
		return 0
	case n <= 16:
		return 16
	case n <= 128:
		return int64(n+15) &^ 15
	}
	return int64(n + n/16) // classes are an eighth apart
}

// HeapBytes is the memory that the inode points to.
func (v *Inode) HeapBytes() int64 {
	n := ByteSize(len(v.Target))
	for i := range v.Xattrs {
		n += int64(unsafe.Sizeof(v.Xattrs[i])) + ByteSize(len(v.Xattrs[i].Key)) + ByteSize(len(v.Xattrs[i].Val))
	}
	n += int64(len(v.Ranges)) * 16
	for i := range v.Backs {
		n += int64(unsafe.Sizeof(v.Backs[i])) + ByteSize(len(v.Backs[i].Name))
	}
	if l := v.large(); l != nil {
		n += listsCost + int64(len(l.backs.nodes))*backCost + int64(l.backs.bytes)
	}
	if v.extra != nil {
		n += extraCost + ByteSize(len(v.extra.Inline)) + ByteSize(len(v.Rstat().Owners))
	}
	return n
}
