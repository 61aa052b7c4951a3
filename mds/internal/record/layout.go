package record

import (
	"encoding/binary"

	"github.com/capstan-fs/capstan/internal/base/lostdata"
	"github.com/capstan-fs/capstan/internal/base/xattr"
	"github.com/capstan-fs/capstan/wire"
)

// LayoutXattr is the hidden xattr with the layout of a directory, or of a file whose layout is not
// plain: pool, object size, stripe unit and stripe count, in four big-endian bytes each.
const LayoutXattr = HiddenXattrs + "layout"

// DecodeLayout reads its value, which may be absent.
func DecodeLayout(val []byte) (l wire.Layout, ok bool) {
	if len(val) != 16 {
		return l, false
	}
	word := func(i int) uint32 { return binary.BigEndian.Uint32(val[4*i:]) }
	return wire.Layout{Pool: word(0), ObjectSize: word(1), StripeUnit: word(2), StripeCount: word(3)}, true
}

// Layout returns the inode's own layout. Its ObjectSize is 0 if it has none.
func (v *Inode) Layout() wire.Layout {
	val, _ := v.Xattr(LayoutXattr)
	if l, ok := DecodeLayout(val); ok {
		return l
	}
	return wire.PlainLayout(v.Pool, v.ObjectSize)
}

// SetLayout changes it. ObjectSize is 0 in a striped file, so that 0.1.0 leaves its objects alone.
func (v *Inode) SetLayout(l wire.Layout) {
	file := v.Mode&ModeType == ModeReg
	if file {
		v.Pool, v.ObjectSize = l.Pool, l.ObjectSize
		if l.Striped() {
			v.ObjectSize = 0
		}
	}
	if l.ObjectSize == 0 || file && l == wire.PlainLayout(l.Pool, l.ObjectSize) {
		v.Xattrs = orNil(xattr.Drop(v.Xattrs, LayoutXattr))
		return
	}
	val := make([]byte, 0, 16)
	for _, n := range [...]uint32{l.Pool, l.ObjectSize, l.StripeUnit, l.StripeCount} {
		val = binary.BigEndian.AppendUint32(val, n)
	}
	v.Xattrs = xattr.Set(v.Xattrs, LayoutXattr, val)
}

// Guessed reports whether a repair has guessed the file's size and layout, and nobody has accepted that.
func (v *Inode) Guessed() bool {
	for i := 0; i < len(v.Xattrs) && v.Xattrs[i].Key <= lostdata.GuessedXattr; i++ {
		if v.Xattrs[i].Key == lostdata.GuessedXattr {
			return true
		}
	}
	return false
}

// AcceptGuess ends Guessed.
func (v *Inode) AcceptGuess() { v.Xattrs = orNil(xattr.Drop(v.Xattrs, lostdata.GuessedXattr)) }
