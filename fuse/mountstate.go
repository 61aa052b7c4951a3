package fuse

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"unsafe"

	"github.com/moby/sys/mountinfo"
	"github.com/rs/zerolog"
	"golang.org/x/sys/unix"
)

// mountFlags are the flags of the mount that the kernel leaves to the file system.
type mountFlags struct{ readOnly, noatime, nodiratime, strictatime, suid, sync bool }

// mountState follows them through remounts, of which FUSE tells nothing.
type mountState struct {
	mu    sync.Mutex
	flags mountFlags
	dir   string // empty: the mount table is not watched
	dev   uint64
	table int // descriptor of the mount table, which polls as changed once for each change
	log   zerolog.Logger
}

// mountAt returns the topmost mount at dir, a path without symlinks, if that is one of ours.
func mountAt(dir string) (*mountinfo.Info, error) {
	all, err := mountinfo.GetMounts(func(m *mountinfo.Info) (skip, stop bool) { return m.Mountpoint != dir, false })
	if err != nil {
		return nil, fmt.Errorf("read the mount table: %w", err)
	}
	if len(all) == 0 || all[len(all)-1].FSType != "fuse.capstan" {
		return nil, fmt.Errorf("%s is not a Capstan mount", dir)
	}
	return all[len(all)-1], nil
}

// resolve removes the symlinks from the path of a mountpoint without sending the mount a request.
// If that fails, the mount is not at dir any more, and any path will do.
func resolve(dir string) string {
	fd, err := unix.Open(dir, unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		return dir
	}
	path, err := os.Readlink(fmt.Sprintf("/proc/self/fd/%d", fd))
	if unix.Close(fd) != nil || err != nil {
		return dir
	}
	return path
}

// watch begins with the flags given to mount(2).
func (m *mountState) watch(at mountpoint, flags uintptr, log zerolog.Logger) {
	m.flags = mountFlags{readOnly: flags&unix.MS_RDONLY != 0, noatime: flags&unix.MS_NOATIME != 0,
		nodiratime: flags&unix.MS_NODIRATIME != 0, strictatime: flags&unix.MS_STRICTATIME != 0, suid: flags&unix.MS_NOSUID == 0,
		sync: flags&unix.MS_SYNCHRONOUS != 0}
	fd, err := unix.Open("/proc/self/mountinfo", unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		log.Warn().Err(err).Msg("cannot watch the mount table: a remount will not change how access times are kept")
		return
	}
	m.dir, m.dev, m.table, m.log = at.dir, at.dev, fd, log
}

func (m *mountState) close() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.dir == "" {
		return
	}
	m.dir = ""
	if err := unix.Close(m.table); err != nil {
		m.log.Warn().Err(err).Msg("close the mount table")
	}
}

// last returns the flags as of the last refresh.
func (m *mountState) last() mountFlags {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.flags
}

// refresh returns the current flags. It reads the mount table only if that has changed.
func (m *mountState) refresh() mountFlags {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.dir == "" || !m.tableChanged() {
		return m.flags
	}
	return m.reread()
}

// reread is called with mu held, or before the first request.
func (m *mountState) reread() mountFlags {
	info, err := mountAt(m.dir)
	if err != nil || unix.Mkdev(uint32(info.Major), uint32(info.Minor)) != m.dev {
		m.log.Debug().Err(err).Msg("the mount was moved or detached: its flags stay")
		return m.flags
	}
	words := strings.Split(info.Options+","+info.VFSOptions, ",")
	has := func(word string) bool { return slices.Contains(words, word) }
	m.flags = mountFlags{readOnly: has("ro"), noatime: has("noatime"), nodiratime: has("nodiratime"), strictatime: !has("relatime"),
		suid: !has("nosuid"), sync: has("sync")}
	return m.flags
}

// tableChanged is a raw call, since it does not wait and every open makes it.
func (m *mountState) tableChanged() bool {
	fd, noWait := unix.PollFd{Fd: int32(m.table), Events: unix.POLLPRI}, unix.Timespec{}
	n, _, errno := unix.RawSyscall6(unix.SYS_PPOLL, uintptr(unsafe.Pointer(&fd)), 1, uintptr(unsafe.Pointer(&noWait)), 0, 0, 0)
	return errno == 0 && n > 0
}
