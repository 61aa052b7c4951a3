package ino32

import (
	"slices"
	"testing"
)

func TestFoldedNumbersFitAndNeighboursDiffer(t *testing.T) {
	seen := map[uint64]bool{}
	for _, from := range []uint64{0, 1 << 40, 2 << 40, 1<<63 | 1<<40} {
		for ino := from; ino < from+1000; ino++ {
			folded := Fold(ino)
			if folded >= Limit || seen[folded] || from == 0 && folded != ino {
				t.Fatalf("%#x folds to %#x", ino, folded)
			}
			seen[folded] = true
		}
	}
}

// The kernel may take only the first entries of a reply.
func TestAListingHasEachNameOnceWhereverItsRepliesEnd(t *testing.T) {
	cookies := []uint64{1, 2, 3, 4, 7 << 32, 7<<32 + 1, 7<<32 + 2, 8 << 32, 1<<62 - 2, 1<<62 - 1}
	for taken := 1; taken <= len(cookies); taken++ {
		var o Offsets
		var listed []uint64
		for offset := uint64(0); len(listed) < len(cookies); {
			after := o.Resume(offset)
			rest := slices.DeleteFunc(slices.Clone(cookies), func(c uint64) bool { return c <= after })
			if len(rest) == 0 {
				break
			}
			for i, cookie := range rest {
				if next := o.Next(cookie); i < taken {
					offset = next
					listed = append(listed, cookie)
				}
			}
			if offset >= Limit {
				t.Fatalf("the offset %#x is too large", offset)
			}
		}
		if !slices.Equal(listed, cookies) {
			t.Errorf("%d at a time: got %#x", taken, listed)
		}
	}
}

func TestAnotherHandleResumesBehindAnEntry(t *testing.T) {
	var first, second Offsets
	first.Resume(0)
	if after := second.Resume(first.Next(7<<32 + 5)); after != 8<<32-1 {
		t.Errorf("it resumes after %#x", after)
	}
	first.Resume(0)
	if after := second.Resume(first.Next(40)); after != 40 {
		t.Errorf("in a snapshot it resumes after row %d", after)
	}
}
