package treecopy

import (
	"strconv"

	"github.com/capstan-fs/capstan/internal/app/snapdiff"
	"github.com/capstan-fs/capstan/internal/base/nofollow"
	"github.com/capstan-fs/capstan/internal/base/ownrecords"
	"github.com/capstan-fs/capstan/wire"
)

// originXattr is on the directory of a volume that was brought back from a snapshot. It has the inode number of
// the first directory, which tells the volume from a later one of the same name. No copy takes it along.
const originXattr = "trusted.capstan.origin"

// originOf identifies the volume in a directory, which is live or in a snapshot.
func originOf(dir *node) (string, error) {
	if origin, found, err := dir.GetXattr(originXattr); found || err != nil {
		return origin, err
	}
	mask, err := snapdiff.InoMask(dir)
	return strconv.FormatUint(dir.Ino^mask, 10), err
}

// SameOrigin reports whether two directories are those of one volume.
func SameOrigin(earlier, live *nofollow.Node) (bool, error) {
	first, err := originOf(earlier)
	if err != nil {
		return false, err
	}
	second, err := originOf(live)
	return first == second, err
}

// MarkOrigin makes live count as the volume that earlier was.
func MarkOrigin(earlier, live *nofollow.Node) error {
	if same, err := SameOrigin(earlier, live); same || err != nil {
		return err
	}
	origin, err := originOf(earlier)
	if err != nil {
		return err
	}
	return live.SetXattr(originXattr, origin)
}

// IsVolumes reports whether the directory at a relative path is /volumes.
func IsVolumes(dir *nofollow.Node, at string) (bool, error) {
	parent, err := statIfAny(dir, at+"/..")
	if err != nil || parent.Dev != dir.Dev || wire.Ino(parent.Ino) != wire.RootIno || !inCluster(dir) {
		return false, err
	}
	st, err := statIfAny(dir, at)
	if err != nil {
		return false, err
	}
	volumes, err := statIfAny(dir, at+"/../"+ownrecords.Volumes)
	return volumes.Ino == st.Ino, err
}

// markOrigin precedes the quota, which makes a directory a volume.
func (r *run) markOrigin(d *dir) error {
	if r.Records != KeepRecords || d.depth > 2 {
		return nil
	}
	if isVolume, err := IsVolumes(d.dst, ".."); !isVolume {
		return err
	}
	return MarkOrigin(d.src, d.dst)
}
