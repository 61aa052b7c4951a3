package thread

import (
	"bytes"
	"os"
	"slices"
	"strings"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

// SeesOnlyPlainMounts reports whether a thread's mount table has the file system with the device number
// dev, and no idmapped mount of it. The safe answer is false: the thread may have other ids there.
func SeesOnlyPlainMounts(thread uint32, dev uint64) bool {
	table, err := os.ReadFile(dirOf(thread) + "/mountinfo")
	return err == nil && onlyPlainMounts(table, dev)
}

func onlyPlainMounts(table []byte, dev uint64) bool {
	mounts, err := mountinfo.GetMountsFromReader(bytes.NewReader(table), func(m *mountinfo.Info) (skip, stop bool) {
		return unix.Mkdev(uint32(m.Major), uint32(m.Minor)) != dev, false
	})
	idmapped := func(m *mountinfo.Info) bool { return slices.Contains(strings.Split(m.Options, ","), "idmapped") }
	// After a chroot into a directory of the file system, the table leaves its mount out.
	return err == nil && len(mounts) > 0 && !slices.ContainsFunc(mounts, idmapped)
}
