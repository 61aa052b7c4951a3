package csi

import (
	"context"
	"fmt"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/app/volume"
)

// Only the publish context of an adopted volume has these.
const (
	pathField     = "adoptedPath"
	inodeField    = "adoptedInode"
	readOnlyField = "adoptedReadOnly"
)

// place is what a node mounts for a volume.
type place struct {
	path     string
	inode    uint64 // 0 unless the volume is adopted
	readOnly bool
}

func placeOf(v volume.Info) place {
	if !v.Adopted {
		return place{path: v.Path}
	}
	return place{path: v.Path, inode: uint64(v.Dir), readOnly: v.ReadOnly}
}

func (p place) adopted() bool { return p.inode != 0 }

func (p place) addTo(publishContext map[string]string) {
	if p.adopted() {
		publishContext[pathField] = p.path
		publishContext[inodeField] = strconv.FormatUint(p.inode, 10)
		publishContext[readOnlyField] = strconv.FormatBool(p.readOnly)
	}
}

// place comes the same way as the volume's key.
func (n *node) place(ctx context.Context, id string, publishContext map[string]string) (place, error) {
	if n.seal == nil {
		v, err := n.controller.volumes.Get(ctx, id)
		return placeOf(v), err
	}
	path, adopted := publishContext[pathField]
	if !adopted {
		return place{path: volume.Path(id)}, nil
	}
	inode, err := strconv.ParseUint(publishContext[inodeField], 10, 64)
	if err != nil || inode == 0 {
		return place{}, invalid("the publish context of volume %s is damaged: detach it, and attach it again", id)
	}
	return place{path: path, inode: inode, readOnly: publishContext[readOnlyField] == "true"}, nil
}

// options protect a read-only volume in a cluster without keys too.
func (p place) options() []string {
	if p.readOnly {
		return []string{"ro"}
	}
	return nil
}

// checkMounted notices a directory that has taken the adopted path since the volume was attached.
func (p place) checkMounted(mountpoint string) error {
	if !p.adopted() {
		return nil
	}
	var st unix.Stat_t
	if err := unix.Stat(mountpoint, &st); err != nil {
		return fmt.Errorf("stat %s: %w", mountpoint, err)
	}
	if st.Ino != p.inode {
		return fmt.Errorf("%w: %q is now another directory than the adopted one", volume.ErrUnusable, p.path)
	}
	return nil
}
