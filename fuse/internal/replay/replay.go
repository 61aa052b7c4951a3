package replay

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/rs/zerolog"
	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/fuse/internal/inotify"
	"github.com/capstan-fs/capstan/fuse/internal/pathfd"
	"github.com/capstan-fs/capstan/wire"
)

const (
	replayAttempts = 5
	// replayXattr is removed only for the event. The VFS checks no permission for its prefix.
	replayXattr = "system.capstan.replay"

	editKinds = wire.ChangeWritten | wire.ChangeAttrs | wire.ChangeClosed
)

var errNotTogether = errors.New("one of the names is in use")

// Replayer makes the system calls that raise the inotify events of a change. It implements inotify.Kernel,
// whose methods need a thread with its own working directory.
type Replayer struct {
	mount     Mount
	dev       uint64
	log       zerolog.Logger
	pretender *Pretender
	anchors   inotify.Anchors

	turn    chan struct{} // is full while root is open, and during a pause
	root    int           // -1: not open
	dirs    map[uint64]int
	standIn uint64      // of the present change
	edited  wire.Change // the last edit that has reached the watchers of its inode too
}

// entry is a name, and how a system call reaches it.
type entry struct {
	Place
	fd   int
	path string

	node       uint64 // that the kernel had there, and may lose
	unlessOpen bool   // but not if a program has it open
}

// New returns the replayer of the mount with the device number dev.
func New(m Mount, dev uint64, log zerolog.Logger) *Replayer {
	return &Replayer{mount: m, dev: dev, log: log, pretender: newPretender(m), anchors: inotify.Anchors{Dev: dev},
		turn: make(chan struct{}, 1), root: -1, dirs: map[uint64]int{},
		standIn: OutsideNode + uint64(time.Now().UnixMicro())} // above those of earlier processes
}

// Pretender returns the file system that must serve the replaying thread.
func (r *Replayer) Pretender() *Pretender { return r.pretender }

// Pause keeps the thread out of the mount until resume is called. It gives up after a while.
func (r *Replayer) Pause() (resume func()) {
	const patience = 2 * time.Second
	select {
	case r.turn <- struct{}{}:
		return func() { <-r.turn }
	case <-time.After(patience):
		return func() {}
	}
}

// Inode implements inotify.Kernel.
func (r *Replayer) Inode(node uint64) wire.Ino { return r.mount.Ino(node) }

// Path implements inotify.Kernel.
func (r *Replayer) Path(node uint64) string { return r.mount.Path(node) }

// Probe makes sure that the mount recognises the thread. Otherwise its calls would take effect.
func (r *Replayer) Probe() error {
	defer r.Rest()
	if _, err := r.openDir(inotify.Handle{Node: r.mount.Top()}); err != nil {
		return err
	}
	outside, err := pathfd.Open(r.root, outsideName)
	if err != nil {
		return fmt.Errorf("the mount does not recognise its own thread: %w", err)
	}
	return unix.Close(outside)
}

// enter opens the root, and makes it the thread's working directory.
func (r *Replayer) enter() (err error) {
	if r.root >= 0 {
		return nil
	}
	r.turn <- struct{}{}
	var readOnly bool
	if r.root, readOnly, err = r.mount.OpenRoot(); readOnly {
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
	defer pathfd.Close(root)
	fd, err := unix.OpenTree(root, "", unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC|unix.AT_EMPTY_PATH)
	if err != nil {
		return -1, fmt.Errorf("copy the read-only mount: %w", err)
	}
	if err := unix.MountSetattr(fd, "", unix.AT_EMPTY_PATH, &unix.MountAttr{Attr_clr: unix.MOUNT_ATTR_RDONLY}); err != nil {
		pathfd.Close(fd)
		return -1, fmt.Errorf("a read-only mount needs Linux 5.12: mount_setattr: %w", err)
	}
	return fd, nil
}

// Rest implements inotify.Kernel.
func (r *Replayer) Rest() {
	if r.root < 0 {
		return
	}
	if err := unix.Chdir("/"); err != nil {
		r.log.Warn().Err(err).Msg("the thread for inotify keeps the mount busy")
	}
	for _, fd := range r.dirs {
		pathfd.Close(fd)
	}
	clear(r.dirs)
	pathfd.Close(r.root)
	r.root = -1
	<-r.turn
}

// openDir goes by the handle, since a watch keeps no path. That takes requests only if the dentry is gone.
func (r *Replayer) openDir(dir inotify.Handle) (fd int, err error) {
	if err := r.enter(); err != nil {
		return -1, err
	}
	if fd, open := r.dirs[dir.Node]; open {
		return fd, nil
	}
	r.pretender.Truthfully(func() { fd, err = unix.OpenByHandleAt(unix.AT_FDCWD, dir.FileHandle(), unix.O_PATH|unix.O_CLOEXEC) })
	if errors.Is(err, unix.ESTALE) || errors.Is(err, unix.ENOENT) { // it has been removed since
		at := r.outside(fmt.Sprint(dir.Node))
		err = r.perform(&scene{present: at, node: dir.Node, isDir: true}, func() (err error) {
			fd, err = pathfd.Open(at.fd, at.path)
			return err
		})
		err = errors.Join(err, r.mount.DropName(at.Place))
	}
	if err != nil {
		return -1, fmt.Errorf("open a directory by its handle: %w", err)
	}
	r.dirs[dir.Node] = fd
	return fd, nil
}

func (r *Replayer) outside(name string) entry {
	return entry{Place: Place{OutsideNode, name}, fd: r.root, path: outsideName + "/" + name}
}

func (r *Replayer) entryIn(dir inotify.Handle, name string) (entry, error) {
	if !wire.ValidName(name) {
		return entry{}, fmt.Errorf("invalid name %q", name)
	}
	r.standIn++
	fd, err := r.openDir(dir)
	r.standIn++
	return entry{Place: Place{dir.Node, name}, fd: fd, path: name}, err
}

// play has the pretender show a scene during fn.
func (r *Replayer) play(s *scene, fn func() error) error {
	s.standIn = r.standIn
	r.pretender.scene.Store(s)
	defer r.pretender.scene.Store(&scene{})
	return fn()
}

// perform makes a call. If it fails, the kernel may have gone by a cached name, so those are expired.
func (r *Replayer) perform(s *scene, call func() error) error {
	return r.play(s, func() (err error) {
		if s.absent.Dir != 0 {
			r.pretender.arrival.Store(s)
		}
		for attempt := range replayAttempts {
			s.sawPresent.Store(false)
			s.sawAbsent.Store(false)
			if err = call(); err == nil || errors.Is(err, unix.EROFS) {
				break
			}
			if s.refused.Load() {
				return errLookedUp
			}
			time.Sleep(time.Duration(attempt) * time.Millisecond)
			for _, at := range []Place{s.present.Place, s.absent.Place} {
				if at.Dir != 0 {
					r.mount.ExpireName(at)
				}
			}
		}
		return err
	})
}

// Replay implements inotify.Kernel.
func (r *Replayer) Replay(watched inotify.Handle, c wire.Change) (err error) {
	if c.Name == "" {
		return r.replayInode(watched, c)
	}
	for range replayAttempts {
		if !r.mount.Alive(watched.Node) {
			break
		}
		if err = r.replayEntry(watched, c); !errors.Is(err, errLookedUp) {
			break
		}
	}
	if !r.mount.Alive(watched.Node) { // its watches have ended
		return nil
	}
	return err
}

func (r *Replayer) replayEntry(watched inotify.Handle, c wire.Change) error {
	at, err := r.entryIn(watched, c.Name)
	if err != nil {
		return err
	}
	switch state, err := r.judge(&at, c); {
	case err != nil || state == superseded:
		return err
	case state == arrived:
		return r.holdBack(at, c)
	case !r.anchored(at, c):
		return r.changeName(at, c)
	}
	err = unix.Removexattr(pathfd.Name(at.fd), replayXattr)
	if c.Kinds&wire.ChangeArrives != 0 {
		return cmp.Or(err, inotify.ErrHeldBack)
	}
	return err
}

// changeName replays a change with a stand-in.
func (r *Replayer) changeName(at entry, c wire.Change) (err error) {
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
		if node := r.mount.DirAt(at.Place); node != 0 && r.mount.Ino(node) == c.Ino {
			r.mount.NoteRemoved(node)
		}
	}
	if err != nil {
		return err
	}
	return r.finish(at, c)
}

// Rename implements inotify.Kernel.
func (r *Replayer) Rename(from inotify.Handle, name string, to inotify.Handle, c wire.Change) error {
	if !r.mount.Alive(from.Node) || !r.mount.Alive(to.Node) {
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
	if !r.mayDrop(&source, wire.Change{Kinds: wire.ChangeMovedFrom, Ino: c.Ino}) || !r.mayDrop(&target, c) {
		return errNotTogether
	}
	if err := r.move(source, target, &scene{isDir: c.Type == unix.S_IFDIR}); err != nil {
		return err
	}
	r.reattach(source, 0)
	return r.finish(target, c)
}

func (r *Replayer) mayDrop(at *entry, c wire.Change) bool {
	state, err := r.judge(at, c)
	return err == nil && state == replayable && !r.anchored(*at, c)
}

func (r *Replayer) create(at entry, isDir bool) error {
	return r.perform(&scene{absent: at, isDir: isDir}, func() error {
		if isDir {
			return unix.Mkdirat(at.fd, at.path, 0)
		}
		return unix.Mknodat(at.fd, at.path, unix.S_IFREG, 0)
	})
}

func (r *Replayer) move(from, to entry, s *scene) error {
	s.present, s.absent = from, to
	return r.perform(s, func() error { return unix.Renameat(from.fd, from.path, to.fd, to.path) })
}

func (r *Replayer) remove(at entry, s *scene) error {
	s.present = at
	flags := 0
	if s.isDir {
		flags = unix.AT_REMOVEDIR
	}
	return r.perform(s, func() error { return unix.Unlinkat(at.fd, at.path, flags) })
}

// reattach looks a name up if the kernel had a directory there, or knows the one that has arrived. That
// gives open directories and bind mounts their paths back.
func (r *Replayer) reattach(at entry, arrived wire.Ino) {
	if r.mount.DirAt(at.Place) != 0 || r.mount.HasDir(arrived) {
		r.pretender.Truthfully(func() {
			if fd, err := pathfd.Open(at.fd, at.path); err == nil { // else the name is gone
				r.mount.NoteFound(r.mount.DirAt(at.Place))
				pathfd.Close(fd)
			}
		})
	}
}

// finish replays the edits of a change. They use the real inode if the kernel has it, so its dentry stays.
func (r *Replayer) finish(at entry, c wire.Change) error {
	if c.Kinds&^editKinds != 0 {
		r.reattach(at, c.Ino)
	}
	s := &scene{node: uint64(c.Ino), isDir: c.Type == unix.S_IFDIR}
	if s.isDir {
		s.node = r.mount.DirAt(at.Place)
	}
	if err := r.edit(at, s, c); !errors.Is(err, errLookedUp) { // else the name has a later inode
		return err
	}
	return nil
}

// replayInode serves the watchers of an inode itself. It reaches a file by a name that only it can see.
func (r *Replayer) replayInode(watched inotify.Handle, c wire.Change) (err error) {
	if c.Seq != 0 && c.Seq == r.edited.Seq && c.Ino == r.edited.Ino && c.Kinds == r.edited.Kinds {
		return nil
	}
	if err := r.enter(); err != nil {
		return err
	}
	r.standIn++
	at, isDir := r.outside("from"), r.mount.HasDir(c.Ino)
	switch {
	case c.Kinds&wire.ChangeRemoved != 0 && watched.Node != r.mount.Top():
		err = r.remove(at, &scene{node: watched.Node, isDir: isDir, lastLink: true})
		r.mount.NoteRemoved(watched.Node)
	case isDir:
		fd, err := r.openDir(watched)
		if err != nil {
			return err
		}
		return unix.Removexattr(pathfd.Name(fd), replayXattr)
	case c.Kinds&wire.ChangeMovedTo != 0:
		err = r.move(r.outside("to"), at, &scene{node: watched.Node, watched: true})
	}
	return errors.Join(err, r.edit(at, &scene{node: watched.Node, watched: c.Kinds&wire.ChangeRemoved == 0}, c), r.mount.DropName(at.Place))
}

func (r *Replayer) edit(at entry, s *scene, c wire.Change) error {
	if c.Kinds&editKinds == 0 {
		return nil
	}
	s.present = at
	return r.perform(s, func() error {
		fd, err := pathfd.Open(at.fd, at.path)
		if errors.Is(err, unix.EXDEV) { // another file system covers it
			return nil
		} else if err != nil {
			return err
		}
		defer pathfd.Close(fd)
		x, err := pathfd.CachedStat(fd)
		if err != nil || unix.Mkdev(x.Dev_major, x.Dev_minor) != r.dev {
			return err
		}
		if x.Ino == r.mount.ShownIno(c.Ino) && c.Name != "" {
			r.edited = c
		}
		if x.Mode&unix.S_IFMT != unix.S_IFREG {
			return unix.Removexattr(pathfd.Name(fd), replayXattr)
		}
		s.file.Store(int32(fd))
		return r.editFile(pathfd.Name(fd), c.Kinds)
	})
}

func (r *Replayer) editFile(file string, kinds wire.ChangeKinds) error {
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
