package fileio

import (
	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/permission"
	"github.com/capstan-fs/capstan/internal/base/xattr"
	"github.com/capstan-fs/capstan/wire"
)

// resizeLocally completes a truncation under Fx, like a write, and reports whether it could. That
// needs no rank unless data has to be removed from the OSDs.
func (f *Files) resizeLocally(in *inode.Inode, r *wire.Request) bool {
	size, a := r.Attr.Size, &in.Attr
	_, privileged := xattr.Get(in.Xattrs, "security.capability")
	switch {
	case !f.Async || f.Env.Wrong != 0 || r.Set&^(wire.SetMtimeNow|wire.SetKillSuid) != wire.SetSize,
		!in.Holds(caps.FileExcl) || !f.Data.MayBuffer(in) || in.Cap.Revoking() || size > in.Cap.MaxSize(),
		!in.Knows(wire.MaskAll) || in.Flags != 0 || a.Mode&permission.SetIDBits != 0 || privileged,
		in.Use.Reads()+in.Use.Writes()+in.Changes.Truncations() > 0 || in.Mapping.MayBeDirty(),
		size < a.Size && !in.OnlyBuffered():
		return false
	}
	if size < a.Size {
		f.Data.Truncate(in, size)
	}
	in.ResizeLocally(size)
	return true
}
