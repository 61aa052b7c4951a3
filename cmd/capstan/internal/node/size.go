package node

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// evictionPercent is the free share of its disk below which kubelet, by default, evicts pods.
const evictionPercent = 15

// fileSystem is the one that holds an OSD's directory.
type fileSystem struct {
	total, free uint64
	// sharers is the number of this server's OSDs on it if it is kubelet's, and otherwise 0.
	sharers uint64
}

// osdSize is the default size of an OSD, within the range of osd_size. It is nine tenths of the file
// system. On kubelet's disk, the OSDs together get half of the space that can still be used before
// kubelet evicts pods, which leaves the other half to images and logs.
func (f fileSystem) osdSize() uint64 {
	size := f.total / 10 * 9
	if f.sharers > 0 {
		size = (f.free - min(f.free, f.total/100*evictionPercent)) / 2 / f.sharers
	}
	return min(max(size>>20<<20, 64<<20), 64<<40)
}

// defaultSize is the size of the OSD in dir if osd_size is not set.
func (s *server) defaultSize(dir string) (uint64, error) {
	var st unix.Statfs_t
	if err := unix.Statfs(mountPoint(dir), &st); err != nil {
		return 0, fmt.Errorf("statfs %s: %w", dir, err)
	}
	f := fileSystem{total: st.Blocks * uint64(st.Bsize), free: st.Bavail * uint64(st.Bsize)}
	if s.kubeletFile != "" && sameDevice(mountPoint(dir), s.kubeletFile) {
		f.sharers = s.disksOn(s.kubeletFile)
		s.env.Log.Warn().Str("dir", dir).Uint64("bytes", f.osdSize()).
			Msg("a new OSD on kubelet's disk gets only part of the free space: set servers.disks or servers.osdSize")
	}
	return f.osdSize(), nil
}

// disksOn counts this server's OSDs on the file system that holds path.
func (s *server) disksOn(path string) (n uint64) {
	s.stateMu.Lock()
	dirs := make([]string, len(s.state.Disks))
	for i, d := range s.state.Disks {
		dirs[i] = d.Path
		if d.Path == "" {
			dirs[i] = s.state.dir
		}
	}
	s.stateMu.Unlock()
	for _, dir := range dirs { // without the lock: a failed disk may hang
		if sameDevice(mountPoint(dir), path) {
			n++
		}
	}
	return n
}

func sameDevice(a, b string) bool {
	var x, y unix.Stat_t
	return unix.Stat(a, &x) == nil && unix.Stat(b, &y) == nil && x.Dev == y.Dev
}
