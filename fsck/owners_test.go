package fsck

import (
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/internal/base/owners"
	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

func TestUsageOfTheWrongOwnerIsFoundAndReset(t *testing.T) {
	m, root := New(Params{}), &mds.InodeRecord{}
	root.Ino, root.Mode, root.Nlink, root.UID = wire.RootIno, modeDir, 1, 7
	m.record(m.dir(mds.BaseIno), mds.RootName, mds.DentryRecord{Version: 1, Kind: mds.DentryHome, Ino: root.Ino, Type: modeDir, Inode: root})
	d := m.dir(root.Ino)
	d.header(mds.HeaderRecord{OwnerMode: owners.Top})
	found := func() bool {
		return slices.ContainsFunc(m.Check(), func(f Finding) bool { return f.Code == RstatSums })
	}
	for _, uid := range []uint32{7, 8} {
		d.hdr.Owners = owners.Of(uid, 0, owners.Usage{Files: 1})
		if found() != (uid != root.UID) {
			t.Errorf("counted for user %d: found is %v", uid, found())
		}
	}
	m.settle()
	if found() || d.hdr.OwnerMode != owners.Off {
		t.Errorf("after the repair: %+v", d.hdr)
	}
}
