package wire

import "testing"

// The model deals the bytes of a file out to objects one by one.
func TestLayoutAgreesWithDealingBytes(t *testing.T) {
	const size = 80
	for _, l := range []Layout{PlainLayout(2, 7), {ObjectSize: 6, StripeUnit: 2, StripeCount: 1},
		{ObjectSize: 6, StripeUnit: 2, StripeCount: 4}, {ObjectSize: 3, StripeUnit: 3, StripeCount: 3}} {
		var filled [40]uint64
		var home []uint64
		var set, turn uint64
		for off := range uint64(size) {
			for i, n := range filled {
				if got := l.Below(uint64(i), off); got != n {
					t.Fatalf("%+v: object %d has %d bytes below %d, want %d", l, i, got, off, n)
				}
			}
			i := set + turn
			if index, at, _ := l.Locate(off); index != i || at != filled[i] || l.FileEnd(i, at+1) != off+1 {
				t.Fatalf("%+v: byte %d is at %d of object %d, want %d of %d", l, off, at, index, filled[i], i)
			}
			home = append(home, i)
			if filled[i]++; filled[i]%uint64(l.StripeUnit) == 0 {
				if turn = (turn + 1) % uint64(l.StripeCount); turn == 0 && filled[i] == uint64(l.ObjectSize) {
					set = i + 1
				}
			}
			for start := range off + 1 {
				from, to := l.Objects(start, off+1)
				for _, i := range home[start:] {
					if i < from || i >= to {
						t.Fatalf("%+v: objects [%d, %d) of bytes %d to %d lack %d", l, from, to, start, off, i)
					}
				}
			}
		}
	}
}
