package mds

import (
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/wire"
)

// The inode's rank checks the condition of a purge, whether or not it has the name.
func TestUnlinkOfUnusedFile(t *testing.T) {
	for _, path := range []string{"d1/f", "d0/link", "d2/link"} {
		t.Run(path, func(t *testing.T) {
			w := newPactWorld(t, 1, 3)
			w.file("d1/f", "d0/link", "d2/link")
			ino, holder := w.ino["d1/f"], w.u.c[1]
			st := w.v.must(&wire.Request{Op: wire.OpGetattr, Ino: ino, Mask: wire.MaskAll}).Target
			expect := func(u wire.Unused, want errno.Code) {
				t.Helper()
				m := w.unlink(path)
				m.Op, m.Expect = wire.OpUnlinkUnused, &wire.Expect{Unused: &u}
				w.v.fails(m, want)
			}
			unused := wire.Unused{Ino: ino, Since: st.Attr.Ctime}
			expect(wire.Unused{Ino: ino, Since: wire.Time{Sec: st.Attr.Ctime.Sec - 1}}, errno.ECANCELED)
			expect(wire.Unused{Ino: ino + 1, Since: unused.Since}, errno.ECANCELED)
			expect(unused, errno.EBUSY)
			holder.w.until("a recall", func() bool {
				return slices.ContainsFunc(holder.msgs, func(m wire.Message) bool {
					r, ok := m.(*wire.Recall)
					return ok && r.Unused != nil && *r.Unused == unused
				})
			})
			holder.drop(ino)
			holder.w.until("the release", func() bool { return holder.w.r.cache.Inode(ino).Caps.Len() == 1 })
			holder.w.r.migrator.Host.HoldPurges(nil)
			expect(unused, errno.EINPROGRESS)
			unused.AgedCap = st.Cap.ID
			dry := unused
			dry.DryRun = true
			expect(dry, errno.EEXIST)
			expect(unused, errno.OK)
			if w.u.lookup(w.path(path)) != 0 {
				t.Error("the name is still there")
			}
			w.sound("in the end")
		})
	}
}
