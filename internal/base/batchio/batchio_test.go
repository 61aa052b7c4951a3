package batchio

import (
	"bytes"
	"errors"
	"syscall"
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

func TestTheDocumentedNumbersStay(t *testing.T) {
	if len(FileName) != wire.MaxName+1 {
		t.Errorf("the name has %d bytes", len(FileName))
	}
	if cmd := SubmitIoctl(MaxSubmitBytes); cmd != 0x7fffca02 || !IsSubmit(cmd) || IsSubmit(0x8008ca01) || IsSubmit(0xc010ca02) {
		t.Errorf("the ioctl is %#x, or is mistaken for another", cmd)
	}
}

// Whatever a program submits is refused, or is exactly the encoding of the items that result.
func FuzzParseItems(f *testing.F) {
	two := Item{"b/c", 7, 9}.Append(Item{"a", 0, ToEnd}.Append(nil))
	for _, seed := range [][]byte{nil, two, two[:len(two)-1], two[:20], make([]byte, 16), Item{"a", 1 << 63, 1}.Append(nil)} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, submission []byte) {
		items, err := ParseItems(submission)
		if err != nil {
			if !errors.Is(err, syscall.EINVAL) || bytes.Equal(submission, two) {
				t.Fatal(err)
			}
			return
		}
		var again []byte
		for _, it := range items {
			again = it.Append(again)
			if int64(it.Offset) < 0 {
				t.Fatalf("the offset of %+v is accepted", it)
			}
		}
		if !bytes.Equal(again, submission) {
			t.Fatalf("%q became %+v", submission, items)
		}
	})
}
