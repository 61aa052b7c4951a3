package csi

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
	mountutils "k8s.io/mount-utils"
)

const fsType = "fuse.capstan"

// mountTable answers questions about mounts without touching them: any may be dead or hung.
type mountTable []mountutils.MountInfo

func readMounts() (mountTable, error) { return mountutils.ParseMountInfo("/proc/self/mountinfo") }

var mountinfoEscapes = strings.NewReplacer(" ", `\040`, "\t", `\011`, "\n", `\012`, `\`, `\134`)

// at returns the topmost Capstan mount at path, or nil.
func (t mountTable) at(path string) *mountutils.MountInfo {
	if parent, err := filepath.EvalSymlinks(filepath.Dir(path)); err == nil {
		path = filepath.Join(parent, filepath.Base(path))
	}
	path = mountinfoEscapes.Replace(path)
	for i := range slices.Backward(t) {
		if t[i].MountPoint == path && t[i].FsType == fsType {
			return &t[i]
		}
	}
	return nil
}

func device(m *mountutils.MountInfo) string { return fmt.Sprintf("%d:%d", m.Major, m.Minor) }

// unmount detaches the Capstan mounts at path, even if a probe is stuck in one.
func unmount(path string) error {
	for {
		table, err := readMounts()
		if err != nil || table.at(path) == nil {
			return err
		}
		if err := unix.Unmount(path, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW); err != nil {
			return fmt.Errorf("unmount %s: %w", path, err)
		}
	}
}
