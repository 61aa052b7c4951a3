package ops

import (
	"testing"

	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/wire"
)

func TestCreateChecksTheLayoutThatItsClientNames(t *testing.T) {
	f := setup(t)
	good := wire.Layout{ObjectSize: 1 << 20, StripeUnit: 1 << 16, StripeCount: 4}
	for _, bad := range []wire.Layout{{}, {ObjectSize: 1 << 20, StripeCount: 4}, wire.PlainLayout(0, 1), wire.PlainLayout(1, 1<<22)} {
		f.do(errno.EINVAL, wire.Request{Op: wire.OpCreate, Ino: root, Name: "f", Layout: &bad})
	}
	st := f.do(errno.OK, wire.Request{Op: wire.OpCreate, Ino: root, Name: "f", Layout: &good}).Target
	if st.FileLayout() != good || st.ObjectSize != 0 {
		t.Errorf("layout %+v, and object size %d for older clients", st.FileLayout(), st.ObjectSize)
	}
}
