package treecopy

import (
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/app/snapdiff"
	"github.com/capstan-fs/capstan/internal/base/nofollow"
	"github.com/capstan-fs/capstan/internal/base/ownrecords"
	"github.com/capstan-fs/capstan/internal/base/perm"
	"github.com/capstan-fs/capstan/wire"
)

// RecordsPolicy says what a copy may do to Capstan's own records in its destination.
type RecordsPolicy int

const (
	// ReplaceRecords changes a tree of records only if the source has that tree too, as another cluster does.
	ReplaceRecords RecordsPolicy = iota
	// KeepRecords changes none. An earlier state would revive revoked keys, and forget attachments.
	KeepRecords
	// MirrorRecords takes records for ordinary files, since the destination is to stand in for the source.
	MirrorRecords
)

// Records are those of Capstan's own that a directory in a mount has.
type Records struct {
	trees   []string // the names of entries
	volumes string   // the path of /volumes, if that is the directory or an entry
}

// FindRecords finds none in other file systems, or among the entries that the caller may not look up.
func FindRecords(dir *nofollow.Node) (r Records, _ error) {
	if !inCluster(dir) {
		return r, nil
	}
	inRoot := wire.Ino(dir.Ino) == wire.RootIno
	for _, name := range ownrecords.Trees() {
		st, err := statIfAny(dir, name)
		if err != nil {
			return r, err
		}
		if ownrecords.IsTree(inRoot, name, permissions(&st)) {
			r.trees = append(r.trees, name)
		}
	}
	if inRoot {
		r.volumes = ownrecords.Volumes
		return r, nil
	}
	parent, err := statIfAny(dir, "..")
	if err != nil || parent.Dev != dir.Dev || wire.Ino(parent.Ino) != wire.RootIno {
		return r, err
	}
	volumes, err := statIfAny(dir, "../"+ownrecords.Volumes)
	if volumes.Ino == dir.Ino {
		r.volumes = "."
	}
	return r, err
}

// InTree reports whether a path from the directory names one of its trees of records, or leads into one.
func (r Records) InTree(below string) bool {
	first, _, _ := strings.Cut(below, "/")
	return slices.Contains(r.trees, first)
}

// IsVolumeRecord reports whether a path from the directory names the record of an adopted volume.
func (r Records) IsVolumeRecord(below string, mode, uid uint32) bool {
	return ownrecords.IsVolumeRecord(perm.File{Mode: mode, UID: uid}) && path.Dir(below) == r.volumes
}

// Keeps reports whether a copy with KeepRecords leaves a change out.
func (r Records) Keeps(c snapdiff.Change) bool {
	return r.InTree(c.Path) || r.InTree(c.From) ||
		c.Kind == snapdiff.Removed && c.Old != nil && r.IsVolumeRecord(c.Path, c.Old.Mode, c.Old.Uid)
}

func inCluster(dir *node) bool {
	_, found, _ := dir.GetXattr("ceph.cluster_fsid") // other file systems refuse the name in many ways
	return found
}

func permissions(st *unix.Stat_t) perm.File {
	return perm.File{Mode: st.Mode, UID: st.Uid, GID: st.Gid}
}

// statIfAny returns zeros for an entry that is absent, or out of the caller's reach.
func statIfAny(dir *node, name string) (unix.Stat_t, error) {
	st, err := dir.StatEntry(name)
	if errors.Is(err, unix.ENOENT) || errors.Is(err, unix.EACCES) {
		return unix.Stat_t{}, nil
	}
	return st, nofollow.Wrap(name, err)
}

// findKeptRecords applies the policy to the roots.
func (r *run) findKeptRecords() (err error) {
	if r.Records == MirrorRecords || r.roots.dst == nil || r.roots.file != "" {
		return nil
	}
	if r.keptRecords, err = FindRecords(r.roots.dst); err != nil || r.Records == KeepRecords {
		return inDestination(err)
	}
	var kept []string
	for _, name := range r.keptRecords.trees {
		st, err := statIfAny(r.roots.src, name)
		if err != nil {
			return inSource(err)
		}
		if ownrecords.IsTree(true, name, permissions(&st)) {
			continue
		}
		kept = append(kept, name)
		if st.Mode != 0 {
			r.Warnings = append(r.Warnings, fmt.Sprintf("%q was not copied: in the destination %v", name, ownrecords.ErrReserved))
		}
	}
	r.keptRecords.trees = kept
	return nil
}
