package mds

import (
	"cmp"
	"slices"

	"github.com/capstan-fs/capstan/internal/base/owners"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/wire"
)

// UserUsage is what one user has in a tree that is counted by owner.
type UserUsage struct {
	Path     string `json:"path"`
	UID      uint32 `json:"uid"`
	Bytes    uint64 `json:"bytes"`
	Files    uint64 `json:"files"`
	MaxBytes uint64 `json:"max_bytes"`
	MaxFiles uint64 `json:"max_files"`
}

// LargestUsers lists the 10 largest users of each of the 16 largest counted trees in the cache.
func (r *Rank) LargestUsers() (list []UserUsage) {
	const trees, users = 16, 10
	roots := r.quotas.Census.Roots()
	slices.SortStableFunc(roots, func(a, b *cache.Inode) int { return cmp.Compare(b.Dir().Header.RBytes, a.Dir().Header.RBytes) })
	for _, dir := range roots[:min(len(roots), trees)] {
		path := r.replicas.Ancestors.Path(dir)
		for _, row := range r.quotas.Largest(dir, users) {
			list = append(list, UserUsage{path, uint32(row.Owner.ID()), row.Used.Bytes, row.Used.Files, row.Hard.Bytes, row.Hard.Files})
		}
	}
	return list
}

// OwnerShare returns what a stored inode itself adds to the usage by owner, for tools.
func OwnerShare(in *InodeRecord) owners.Table {
	stored := record.StoredInode{
		Inode: record.Inode{Ino: in.Ino, Mode: in.Mode, UID: in.UID, GID: in.GID, Size: in.Size, Xattrs: in.Xattrs},
		Extra: record.Extra{Quota: in.Quota, XattrBytes: in.XattrBytes},
	}
	rec := stored.Cached()
	if _, frag := rec.Xattr(subtree.FragEndXattr); frag {
		return ""
	}
	return rec.Share()
}

// HeaderXattrs returns the xattrs in which a dirfrag object stores its header, for tools.
func HeaderXattrs(h *HeaderRecord) (list []wire.KV) {
	for _, op := range record.StoreHeader(nil, EncodeRecord(h)) {
		list = append(list, wire.KV{Key: op.Key, Val: op.Data})
	}
	return list
}

// OwnBytes returns what the statistics count for a stored directory itself, for tools.
func OwnBytes(in *InodeRecord) uint64 {
	rec := record.Inode{Mode: in.Mode, Xattrs: in.Xattrs}
	return uint64(in.XattrBytes) + rec.KeptBytes()
}
