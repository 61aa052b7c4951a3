package treecopy

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/app/snapdiff"
	"github.com/capstan-fs/capstan/internal/app/volume"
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

	adoptions Adoptions // a copy refuses to remove those that have been renamed

	// Volumes are those that the source lacks. FindRecords leaves them to FindVolumes.
	Volumes Volumes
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
	isVolumes, err := IsVolumes(dir, ".")
	if isVolumes {
		r.volumes = "."
	}
	return r, err
}

// mayChangeRecords reports whether a copy of src into a mount below the destination could change or remove its records or
// volumes.
func (r *run) mayChangeRecords(mount, src *node) (bool, error) {
	records, err := FindRecords(mount)
	if err != nil || !inCluster(mount) {
		return false, err
	}
	if tree, err := TreeAround(mount); err != nil || tree != "" || records.volumes == "." {
		return true, err
	}
	names := records.trees
	if records.volumes != "" {
		names = append(slices.Clip(names), records.volumes)
	}
	for _, name := range names {
		ours, oursErr := statIfAny(mount, name)
		theirs, theirsErr := statIfAny(src, name)
		if err := errors.Join(oursErr, theirsErr); err != nil || ours.Mode != 0 && (r.Delete || theirs.Mode != 0) {
			return true, err
		}
	}
	if !r.Delete {
		return false, nil
	}
	volumes, err := FindVolumes(mount, src, ReplaceRecords)
	return len(volumes) > 0, err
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

// Allowed returns what a copy with KeepRecords makes of changes. It moves nothing into or out of a volume, nor a
// directory above one or a removed one, so such a rename becomes a removal and an addition.
func (r Records) Allowed(changes []snapdiff.Change) (allowed []snapdiff.Change) {
	for _, c := range changes {
		switch inTrash := r.inTrash(c.Path) || r.inTrash(c.OldPath); {
		case r.keeps(c):
		case c.Kind == snapdiff.Renamed && (r.Volumes.Touches(c.From) || r.Volumes.Touches(c.Path) || inTrash || mayLeaveGateway(c)):
			allowed = append(allowed, r.Allowed([]snapdiff.Change{
				{Kind: snapdiff.Removed, Path: c.From, Dir: c.Dir, OldPath: c.OldPath, Old: c.Old},
				{Kind: snapdiff.Added, Path: c.Path, Dir: c.Dir, New: c.New},
			})...)
		case !r.Volumes.Contains(c.Path) && !inTrash:
			allowed = append(allowed, c)
		}
	}
	return allowed
}

// mayLeaveGateway reports whether a rename may take something out of the tree of an S3 gateway.
func mayLeaveGateway(c snapdiff.Change) bool {
	return slices.Contains(nofollow.Names(c.From), ownrecords.S3)
}

// IsGatewayTree reports whether an entry below the top has the records of an S3 gateway whose key has a path.
func IsGatewayTree(name string, st *unix.Stat_t) bool {
	return ownrecords.IsTree(false, name, permissions(st))
}

// keepsGateway applies the policy to such an entry, and keeps a rollback from reviving a tree that was removed. An
// entry that cannot be examined stays too.
func (r *run) keepsGateway(d *dir, name string) bool {
	if name != ownrecords.S3 || r.Records == MirrorRecords || d.dst == nil || !inCluster(d.dst) {
		return false
	}
	isTreeIn := func(dir *node) (bool, error) {
		if dir == nil {
			return false, nil
		}
		st, err := statIfAny(dir, name)
		return IsGatewayTree(name, &st), err
	}
	ours, oursErr := isTreeIn(d.dst)
	theirs, theirsErr := isTreeIn(d.src)
	switch isTop := d.parent == nil; {
	case oursErr != nil || theirsErr != nil:
		return true
	case r.Records == KeepRecords, r.Pick != nil && !isTop:
		if theirs && !ours && r.OnGatewayLeftOut != nil {
			r.reporting.Lock()
			defer r.reporting.Unlock()
			r.OnGatewayLeftOut(d.path(name))
		}
		return ours || theirs
	default:
		return ours && !theirs && !isTop // findKeptRecords has judged the top
	}
}

// inTrash reports whether a path names a removed volume, or leads into one. The monitors are deleting all there.
func (r Records) inTrash(below string) bool {
	inVolumes := r.volumes == "."
	if r.volumes == ownrecords.Volumes {
		below, inVolumes = strings.CutPrefix(below, r.volumes+"/")
	}
	return inVolumes && volume.MayBeRemoved(below)
}

func (r Records) keeps(c snapdiff.Change) bool {
	isVolume := func(st *syscall.Stat_t) bool { return st != nil && r.IsVolumeRecord(c.Path, st.Mode, st.Uid) }
	return r.InTree(c.Path) || r.InTree(c.From) || isVolume(c.Old) || isVolume(c.New) ||
		c.Kind == snapdiff.Removed && r.Volumes.Touches(c.Path)
}

func (r Records) holdsVolume(d *dir, name string) bool {
	return len(r.Volumes) > 0 && r.Volumes[d.path(name)] != ""
}

// mayBeVolume reports whether a directory lies directly in /volumes.
func (r Records) mayBeVolume(d *dir) bool {
	return d.depth <= 2 && r.volumes != "" && path.Dir(path.Clean(d.path(""))) == r.volumes
}

func (r Records) holdsTrash(d *dir, name string) bool {
	return volume.MayBeRemoved(name) && r.inTrash(d.path(name))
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
	if r.Records == MirrorRecords || r.roots.dst == nil || r.roots.file != "" && r.Records == KeepRecords {
		return nil
	}
	if r.keptRecords, err = FindRecords(r.roots.dst); err != nil {
		return inDestination(err)
	}
	if r.roots.file != "" {
		r.keptRecords.trees = nil // a file cannot replace one
		return checkTree(r.roots.dst, r.roots.src)
	}
	if r.keptRecords.adoptions, err = FindAdoptions(r.roots.dst, false); err != nil {
		return inDestination(err)
	}
	if r.keptRecords.Volumes, err = FindVolumes(r.roots.dst, r.roots.src, r.Records); err != nil || r.Records == KeepRecords {
		return inDestination(err)
	}
	if err := checkTree(r.roots.dst, r.roots.src); err != nil {
		return err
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

// CheckTakeover refuses to make a directory the mirror of src if that would remove records or volumes, for which
// the source has none of its own.
func CheckTakeover(dst, src *nofollow.Node) error {
	if err := checkTree(dst, src); err != nil {
		return err
	}
	ours, dstErr := FindRecords(dst)
	theirs, srcErr := FindRecords(src)
	isAlike := ours.volumes == theirs.volumes
	if err := errors.Join(inDestination(dstErr), inSource(srcErr)); err != nil || isAlike && ours.volumes != "" {
		return err
	}
	for _, name := range ours.trees {
		if !theirs.InTree(name) {
			return fmt.Errorf("the mirror would remove %q, and %w: choose another target", name, ownrecords.ErrReserved)
		}
	}
	volumes, err := FindVolumes(dst, src, ReplaceRecords)
	if err != nil || len(volumes) == 0 {
		return inDestination(err)
	}
	return fmt.Errorf("the mirror would remove the volume %s: choose another target, or run `capstan volume rm` first",
		slices.Min(slices.Collect(maps.Values(volumes))))
}

// checkTree refuses a destination among the records, unless the source lies in a tree of that name.
func checkTree(dst, src *node) error {
	name, err := TreeAround(dst)
	if err != nil || name == "" {
		return inDestination(err)
	}
	source, err := os.Readlink(src.ProcPath())
	if err == nil && !slices.Contains(strings.Split(source, "/"), name) {
		return inDestination(ownrecords.ErrReserved)
	}
	return inSource(err)
}

// TreeAround names the tree of records that a directory lies in, or returns "".
func TreeAround(dir *nofollow.Node) (string, error) {
	if !inCluster(dir) {
		return "", nil
	}
	below := dir.Stat_t
	for up := ".."; wire.Ino(below.Ino) != wire.RootIno; up += "/.." {
		above, err := statIfAny(dir, up)
		if err != nil || above.Dev != dir.Dev || above.Ino == below.Ino {
			return "", err
		}
		for _, name := range ownrecords.Trees() {
			inRoot := wire.Ino(above.Ino) == wire.RootIno
			if !ownrecords.IsTree(inRoot, name, permissions(&below)) {
				continue
			}
			if st, err := statIfAny(dir, up+"/"+name); err != nil || st.Ino == below.Ino {
				return name, err
			}
		}
		below = above
	}
	return "", nil
}

// keepsVolume reports whether the destination has the link of an adopted volume under a name, and src is no such link.
func (r *run) keepsVolume(d *dir, name string, src *node) (bool, error) {
	if d.depth > 1 || d.dst == nil || path.Dir(d.path(name)) != r.keptRecords.volumes {
		return false, nil
	}
	old, err := statIfAny(d.dst, name)
	if err != nil || !r.keptRecords.IsVolumeRecord(d.path(name), old.Mode, old.Uid) {
		return false, inDestination(err)
	}
	if r.Records != ReplaceRecords || !r.keptRecords.IsVolumeRecord(d.path(name), src.Mode, src.Uid) {
		return true, nil
	}
	target, err := src.Readlink()
	_, isRecord := volume.ParseAdoption(target)
	return !isRecord, inSource(err)
}
