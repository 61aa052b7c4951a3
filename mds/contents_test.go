package mds

import (
	"testing"

	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/wire"
)

// The file is at rank 1, and the names that it loses are at any rank.
func TestRemovalThatExpectsContents(t *testing.T) {
	for _, path := range []string{"d1/f", "d0/link", "d2/link"} {
		for _, source := range []string{"", "d0/new", "d1/new"} {
			t.Run(source+">"+path, func(t *testing.T) {
				w := newPactWorld(t, 1, 3)
				w.file("d1/f", "d0/link", "d2/link")
				ino := w.ino["d1/f"]
				if source != "" {
					w.file(source)
				}
				expect := func(st *wire.InodeStat, want errno.Code) {
					t.Helper()
					m := w.unlink(path)
					if source != "" {
						m = w.rename(source, path, 0)
					}
					m.Expect = &wire.Expect{Contents: &wire.Contents{Size: st.Attr.Size, Mtime: st.Attr.Mtime, TimeSeq: st.TimeSeq}}
					w.v.fails(m, want)
				}
				old := w.v.must(&wire.Request{Op: wire.OpGetattr, Ino: ino, Mask: wire.MaskAll}).Target
				current := w.u.must(&wire.Request{Op: wire.OpSetattr, Ino: ino, Set: wire.SetMtime, Attr: wire.SetAttr{Mtime: old.Attr.Mtime}}).Target
				expect(old, errno.ECANCELED)
				expect(current, errno.OK)
				if w.u.lookup(w.path(path)) == ino {
					t.Error("the file still has the name")
				}
				w.sound("in the end")
			})
		}
	}
}
