package author

import (
	"bytes"
	"testing"

	"github.com/capstan-fs/capstan/client/internal/extent"
)

func TestTakingOverwritesBackLeavesStoredBytesAlone(t *testing.T) {
	var v Overwrites
	v.Add(5, extent.At(1, 3), extent.List{{Data: []byte("aaa")}})
	v.Add(7, extent.At(1, 2), extent.List{{Data: []byte("b")}}) // the second byte had been stored
	for at, want := range map[Order]string{8: "accb", 7: "ab.b", 5: "aa.a"} {
		got := bytes.Repeat([]byte("."), 4)
		v.Before(at, extent.List{{Data: []byte("accb")}}).CopyTo(got)
		if string(got) != want {
			t.Errorf("before %d: %q, want %q", at, got, want)
		}
	}
}

func TestOverwritesAreBounded(t *testing.T) {
	for _, size := range []int{1, maxOverwrittenBytes / 100} {
		var v Overwrites
		for at := range Order(maxOverwrites + 1) {
			v.Add(at+1, extent.At(0, size), extent.List{{Data: make([]byte, size)}})
		}
		if first := v.list[0].at; len(v.list) > maxOverwrites || v.bytes > maxOverwrittenBytes || !v.Complete(first) || v.Complete(first-1) {
			t.Errorf("%d overwrites with %d bytes, from %d on", len(v.list), v.bytes, first)
		}
	}
}
