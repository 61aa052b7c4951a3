package fuse

import (
	"errors"
	"fmt"
	"path"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/fuse/internal/inotify"
	"github.com/capstan-fs/capstan/wire"
)

const (
	replayAttempts = 5
	// replayXattr is removed only for the event. The VFS checks no permission for its prefix.
	replayXattr = "system.capstan.replay"

	editKinds = wire.ChangeWritten | wire.ChangeAttrs | wire.ChangeClosed
)

var errAnchored = errors.New("a mountpoint or a working directory lies below the name")

// replayer makes the system calls that raise the inotify events of a change. It implements inotify.Kernel.
type replayer struct {
	fs        *fileSystem
	point     *mountpoint
	pretender *pretender
	anchors   inotify.Anchors

	turn    chan struct{} // is full while root is open, and during a pause
	root    int           // -1: not open
	dirs    map[uint64]int
	standIn uint64      // of the present change
	edited  wire.Change // the last edit that has reached the watchers of its inode too
}

// entry is a name, and how a system call reaches it.
type entry struct {
	place
	fd   int
	path string
}

func newReplayer(fs *fileSystem, point *mountpoint) *replayer {
	r := &replayer{fs: fs, point: point, anchors: inotify.Anchors{Dev: point.dev}, turn: make(chan struct{}, 1), root: -1,
		dirs:      map[uint64]int{},
		standIn:   outsideNode + uint64(time.Now().UnixMicro()), // above those of earlier processes
		pretender: &pretender{RawFileSystem: fuse.NewDefaultRawFileSystem(), fs: fs}}
	r.pretender.scene.Store(&scene{})
	return r
}

// closePath closes an O_PATH descriptor, which has nothing to flush.
func closePath(fd int) { _ = unix.Close(fd) }

func procPath(fd int) string { return fmt.Sprintf("/proc/self/fd/%d", fd) }

func (r *replayer) Inode(node uint64) wire.Ino {
	if ino := r.fs.ino(node); !client.InSnapshot(ino) {
		return ino
	}
	return 0
}

func (r *replayer) Path(node uint64) string {
	var name string
	if links, _ := r.fs.aliases.of(node); len(links) > 0 {
		node, name = links[0].dir, links[0].name
	}
	names, known := r.fs.places.path(node)
	if !known {
		return name
	}
	return path.Join(r.point.dir, path.Join(names...), name)
}

// probe makes sure that the mount recognises the thread. Otherwise its calls would take effect.
func (r *replayer) probe() error {
	defer r.Rest()
	if _, err := r.openDir(inotify.Handle{Node: r.fs.places.top}); err != nil {
		return err
	}
	outside, err := openName(r.root, outsideName)
	if err != nil {
		return fmt.Errorf("the mount does not recognise its own thread: %w", err)
	}
	return unix.Close(outside)
}

// enter opens the root, and makes it the thread's working directory.
func (r *replayer) enter() (err error) {
	if r.root >= 0 {
		return nil
	}
	r.turn <- struct{}{}
	if r.root, err = r.point.open(); err == nil && r.fs.mounted.refresh().readOnly {
		r.root, err = writableCopy(r.root)
	}
	if err != nil {
		<-r.turn
		return err
	}
	if err = unix.Fchdir(r.root); err != nil {
		r.Rest()
	}
	return err
}

// writableCopy exchanges the root of a read-only mount for that of a copy, which is attached nowhere.
func writableCopy(root int) (int, error) {
	defer closePath(root)
	fd, err := unix.OpenTree(root, "", unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC|unix.AT_EMPTY_PATH)
	if err != nil {
		return -1, fmt.Errorf("copy the read-only mount: %w", err)
	}
	if err := unix.MountSetattr(fd, "", unix.AT_EMPTY_PATH, &unix.MountAttr{Attr_clr: unix.MOUNT_ATTR_RDONLY}); err != nil {
		closePath(fd)
		return -1, fmt.Errorf("a read-only mount needs Linux 5.12: mount_setattr: %w", err)
	}
	return fd, nil
}

func (r *replayer) Rest() {
	if r.root < 0 {
		return
	}
	if err := unix.Chdir("/"); err != nil {
		r.fs.log.Warn().Err(err).Msg("the thread for inotify keeps the mount busy")
	}
	for _, fd := range r.dirs {
		closePath(fd)
	}
	clear(r.dirs)
	closePath(r.root)
	r.root = -1
	<-r.turn
}

// truthfully lets the lookups of fn see the real file system. It holds no lock that those of programs would not.
func (r *replayer) truthfully(fn func()) {
	r.pretender.truthful.Store(true)
	defer r.pretender.truthful.Store(false)
	fn()
}

// openDir goes by the handle, since a watch keeps no path. That takes requests only if the dentry is gone.
func (r *replayer) openDir(dir inotify.Handle) (fd int, err error) {
	if err := r.enter(); err != nil {
		return -1, err
	}
	if fd, open := r.dirs[dir.Node]; open {
		return fd, nil
	}
	r.truthfully(func() { fd, err = unix.OpenByHandleAt(unix.AT_FDCWD, dir.FileHandle(), unix.O_PATH|unix.O_CLOEXEC) })
	if errors.Is(err, unix.ESTALE) || errors.Is(err, unix.ENOENT) { // it has been removed since
		at := r.outside(fmt.Sprint(dir.Node))
		err = r.perform(&scene{present: at.place, node: dir.Node, isDir: true}, func() (err error) {
			fd, err = openName(at.fd, at.path)
			return err
		})
		err = errors.Join(err, r.fs.dev.dropName(at.place))
	}
	if err != nil {
		return -1, fmt.Errorf("open a directory by its handle: %w", err)
	}
	r.dirs[dir.Node] = fd
	return fd, nil
}

func (r *replayer) outside(name string) entry {
	return entry{place{outsideNode, name}, r.root, outsideName + "/" + name}
}

func (r *replayer) entryIn(dir inotify.Handle, name string) (entry, error) {
	if !wire.ValidName(name) {
		return entry{}, fmt.Errorf("invalid name %q", name)
	}
	r.standIn++
	fd, err := r.openDir(dir)
	r.standIn++
	return entry{place{dir.Node, name}, fd, name}, err
}

// perform makes a call. If it fails, the kernel may have gone by a cached name, so those are expired.
func (r *replayer) perform(s *scene, call func() error) (err error) {
	s.standIn = r.standIn
	r.pretender.scene.Store(s)
	if s.absent != (place{}) {
		r.pretender.arrival.Store(s)
	}
	defer r.pretender.scene.Store(&scene{})
	for attempt := range replayAttempts {
		s.sawPresent.Store(false)
		s.sawAbsent.Store(false)
		if err = call(); err == nil || errors.Is(err, unix.EROFS) {
			break
		}
		time.Sleep(time.Duration(attempt) * time.Millisecond)
		for _, at := range []place{s.present, s.absent} {
			if at.dir != 0 && r.fs.drops.expires {
				(&notifier{dev: r.fs.dev}).expire(at.dir, at.name)
			}
		}
	}
	return err
}

// anchored reports whether the replay of c would drop a dentry that must stay (W2).
func (r *replayer) anchored(at place, c wire.Change) bool {
	node := r.fs.aliases.nodeAt(at)
	if node == 0 {
		node, _ = r.fs.places.nodeAt(at)
	}
	_, allKnown := r.fs.aliases.of(uint64(c.Ino)) // not so after a takeover
	switch same := r.fs.ino(node) == c.Ino; {
	case node == 0 && (allKnown || c.Kinds&^editKinds == 0):
		return false
	case node != 0 && same && c.Kinds&^(editKinds|wire.ChangeRemoved) == 0: // it stays, or any lookup would drop it
		return false
	}
	names, known := r.fs.places.path(at.dir)
	if !known {
		return r.anchors.Below(at.name)
	}
	top := "/"
	if r.fs.places.top == innerRootNode {
		top += innerRootName
	}
	return r.anchors.Below(path.Join(top, path.Join(names...), at.name))
}

func (r *replayer) Replay(watched inotify.Handle, c wire.Change) error {
	if c.Name == "" {
		return r.replayInode(watched, c)
	}
	if !r.fs.places.alive(watched.Node) { // its watches have ended
		return nil
	}
	if err := r.replayEntry(watched, c); err != nil && r.fs.places.alive(watched.Node) {
		return err
	}
	return nil
}

func (r *replayer) replayEntry(watched inotify.Handle, c wire.Change) error {
	at, err := r.entryIn(watched, c.Name)
	if err != nil {
		return err
	}
	if r.anchored(at.place, c) {
		return unix.Removexattr(procPath(at.fd), replayXattr)
	}
	isDir := c.Type == unix.S_IFDIR
	switch {
	case c.Kinds&wire.ChangeCreated != 0:
		err = r.create(at, isDir)
	case c.Kinds&wire.ChangeMovedTo != 0:
		err = r.move(r.outside("from"), at, &scene{isDir: isDir})
	case c.Kinds&wire.ChangeMovedFrom != 0:
		err = r.move(at, r.outside("to"), &scene{isDir: isDir})
	case c.Kinds&wire.ChangeRemoved != 0:
		err = r.remove(at, &scene{isDir: isDir})
		if node, known := r.fs.places.nodeAt(at.place); known && r.fs.ino(node) == c.Ino {
			r.fs.places.removed(node)
		}
	}
	if err != nil {
		return err
	}
	return r.finish(at, c)
}

func (r *replayer) Rename(from inotify.Handle, name string, to inotify.Handle, c wire.Change) error {
	if !r.fs.places.alive(from.Node) || !r.fs.places.alive(to.Node) {
		return unix.ENOENT
	}
	source, err := r.entryIn(from, name)
	if err != nil {
		return err
	}
	target, err := r.entryIn(to, c.Name)
	if err != nil {
		return err
	}
	if r.anchored(source.place, c) || r.anchored(target.place, c) {
		return errAnchored
	}
	if err := r.move(source, target, &scene{isDir: c.Type == unix.S_IFDIR}); err != nil {
		return err
	}
	r.reattach(source, 0)
	return r.finish(target, c)
}

func (r *replayer) create(at entry, isDir bool) error {
	return r.perform(&scene{absent: at.place, isDir: isDir}, func() error {
		if isDir {
			return unix.Mkdirat(at.fd, at.path, 0)
		}
		return unix.Mknodat(at.fd, at.path, unix.S_IFREG, 0)
	})
}

func (r *replayer) move(from, to entry, s *scene) error {
	s.present, s.absent = from.place, to.place
	return r.perform(s, func() error { return unix.Renameat(from.fd, from.path, to.fd, to.path) })
}

func (r *replayer) remove(at entry, s *scene) error {
	s.present = at.place
	flags := 0
	if s.isDir {
		flags = unix.AT_REMOVEDIR
	}
	return r.perform(s, func() error { return unix.Unlinkat(at.fd, at.path, flags) })
}

// reattach looks a name up if the kernel had a directory there, or knows the one that has arrived. That
// gives open directories and bind mounts their paths back.
func (r *replayer) reattach(at entry, arrived wire.Ino) {
	if _, had := r.fs.places.nodeAt(at.place); had || len(r.fs.places.nodes(arrived)) > 0 {
		r.truthfully(func() {
			if fd, err := openName(at.fd, at.path); err == nil { // else the name is gone
				node, _ := r.fs.places.nodeAt(at.place)
				r.fs.places.used(node, uint32(unix.Gettid()))
				closePath(fd)
			}
		})
	}
}

// finish replays the edits of a change. They use the real inode if the kernel has it, so its dentry stays.
func (r *replayer) finish(at entry, c wire.Change) error {
	if c.Kinds&^editKinds != 0 {
		r.reattach(at, c.Ino)
	}
	s := &scene{node: uint64(c.Ino), isDir: c.Type == unix.S_IFDIR}
	if s.isDir {
		s.node, _ = r.fs.places.nodeAt(at.place)
	}
	return r.edit(at, s, c)
}

// replayInode serves the watchers of an inode itself. It reaches a file by a name that only it can see.
func (r *replayer) replayInode(watched inotify.Handle, c wire.Change) (err error) {
	if c.Seq != 0 && c.Seq == r.edited.Seq && c.Ino == r.edited.Ino && c.Kinds == r.edited.Kinds {
		return nil
	}
	if err := r.enter(); err != nil {
		return err
	}
	r.standIn++
	at, isDir := r.outside("from"), len(r.fs.places.nodes(c.Ino)) > 0
	switch {
	case c.Kinds&wire.ChangeRemoved != 0 && watched.Node != r.fs.places.top:
		err = r.remove(at, &scene{node: watched.Node, isDir: isDir, lastLink: true})
		r.fs.places.removed(watched.Node)
	case isDir:
		fd, err := r.openDir(watched)
		if err != nil {
			return err
		}
		return unix.Removexattr(procPath(fd), replayXattr)
	case c.Kinds&wire.ChangeMovedTo != 0:
		err = r.move(r.outside("to"), at, &scene{node: watched.Node})
	}
	return errors.Join(err, r.edit(at, &scene{node: watched.Node}, c), r.fs.dev.dropName(at.place))
}

func (r *replayer) edit(at entry, s *scene, c wire.Change) error {
	if c.Kinds&editKinds == 0 {
		return nil
	}
	s.present = at.place
	return r.perform(s, func() error {
		fd, err := openName(at.fd, at.path)
		if errors.Is(err, unix.EXDEV) { // another file system covers it
			return nil
		} else if err != nil {
			return err
		}
		defer closePath(fd)
		x, err := cachedStat(fd)
		if err != nil || unix.Mkdev(x.Dev_major, x.Dev_minor) != r.point.dev {
			return err
		}
		if x.Ino == uint64(c.Ino) && c.Name != "" {
			r.edited = c
		}
		if x.Mode&unix.S_IFMT != unix.S_IFREG {
			return unix.Removexattr(procPath(fd), replayXattr)
		}
		s.file.Store(int32(fd))
		return r.editFile(procPath(fd), c.Kinds)
	})
}

func (r *replayer) editFile(file string, kinds wire.ChangeKinds) error {
	if kinds&wire.ChangeWritten != 0 {
		err := unix.UtimesNanoAt(unix.AT_FDCWD, file, []unix.Timespec{{Nsec: unix.UTIME_OMIT}, {Nsec: unix.UTIME_NOW}}, 0)
		r.pretender.attrs.open()
		if err != nil {
			return err
		}
	}
	if kinds&wire.ChangeAttrs != 0 {
		if err := unix.Removexattr(file, replayXattr); err != nil {
			return err
		}
	}
	if kinds&wire.ChangeClosed == 0 {
		return nil
	}
	fd, err := unix.Open(file, unix.O_WRONLY|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if errors.Is(err, unix.ETXTBSY) || errors.Is(err, unix.EWOULDBLOCK) { // it runs, or has a lease
		return unix.Removexattr(file, replayXattr)
	} else if err != nil {
		return err
	}
	return unix.Close(fd)
}
