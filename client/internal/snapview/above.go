package snapview

import (
	"fmt"
	"syscall"

	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/wire"
)

// maxAncestors bounds a walk along parent hints, which may be old and form a cycle.
const maxAncestors = 2048

// Above returns a value of userxattr.SnapshotsAbove. Who may read a directory may know which snapshots have it,
// even those of an ancestor that can be searched but not listed, as /home often is.
func (v *View) Above(o *op.Op, dir *inode.Inode, argument string) (list []byte, _ error) {
	var ancestor, after uint64
	if _, err := fmt.Sscanf(argument, "%d.%d", &ancestor, &after); err != nil || !liesIn(dir, wire.Ino(ancestor)) {
		return nil, syscall.EINVAL
	}
	m, err := v.Ask(o, wire.OpSnapList, wire.SnapRequest{Dir: wire.Ino(ancestor), Other: wire.SnapID(after)})
	if err != nil {
		return nil, err
	}
	for _, row := range m.Snapshots {
		item := fmt.Appendf(nil, "%d %d.%09d %s\x00", uint64(row.ID), row.Created.Sec, row.Created.Nsec, row.Name)
		if len(list)+len(item) > wire.MaxXattrValue {
			break
		}
		list = append(list, item...)
	}
	return list, nil
}

func liesIn(in *inode.Inode, ancestor wire.Ino) bool {
	for depth := 0; in != nil && depth < maxAncestors; depth++ {
		if in.Ino == ancestor {
			return true
		}
		in = in.Parent()
	}
	return false
}
