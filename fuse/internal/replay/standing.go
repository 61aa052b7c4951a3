package replay

import (
	"cmp"
	"errors"
	"fmt"
	"path"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/fuse/internal/inotify"
	"github.com/capstan-fs/capstan/fuse/internal/pathfd"
	"github.com/capstan-fs/capstan/wire"
)

// To raise the event of a name, a call must be told something else than the dentry has. The kernel then
// drops that dentry, detaches what is mounted below it, and shows what is open there as deleted (W2). That is
// harmless only if the dentry is outdated, since any lookup would then drop it (IN6).

// standing is how the kernel's dentry of a name relates to a change of that name.
type standing uint8

const (
	replayable standing = iota // there is none, it is outdated, or the change only edits its inode
	superseded                 // it shows a later state, whose own change is still to come
	arrived                    // a program has looked the new inode up before its arrival was reported
)

// errLookedUp means that a program has looked a name up between judge and the call.
var errLookedUp = errors.New("the name was looked up meanwhile")

func nodeAt(names Names, at Place) uint64 { return cmp.Or(names.FileAt(at), names.DirAt(at)) }

// judge also notes what the kernel has. The pretender refuses the call if that changes.
func (r *Replayer) judge(at *entry, c wire.Change) (standing, error) {
	at.node = nodeAt(r.mount, at.Place)
	had := r.mount.Ino(at.node)
	switch {
	case at.node == 0:
		return replayable, nil
	case had == c.Ino && c.Kinds&wire.ChangeArrives != 0:
		return arrived, nil
	case had == c.Ino && c.Kinds&wire.ChangeDeparts == 0:
		return replayable, nil
	}
	switch now, err := r.mount.Resolve(at.Place); {
	case err != nil:
		return replayable, fmt.Errorf("look the name up: %w", err)
	case now == had:
		return superseded, nil
	}
	return replayable, nil
}

// pathOf is for inotify.Anchors.
func (r *Replayer) pathOf(at Place) string {
	if dir, known := r.mount.PathInMountTable(at.Dir); known {
		return path.Join(dir, at.Name)
	}
	return at.Name
}

// anchored reports whether an outdated dentry is worth keeping. A directory that another host has renamed
// keeps its mounts and working directories if its new name is looked up first.
func (r *Replayer) anchored(at entry, c wire.Change) bool {
	switch same := r.mount.Ino(at.node) == c.Ino; {
	case at.node == 0 && (r.mount.KnowsAllNames(c.Ino) || c.Kinds&^editKinds == 0):
		return false
	case at.node != 0 && same && c.Kinds&^(editKinds|wire.ChangeRemoved) == 0: // it stays, or any lookup would drop it
		return false
	}
	return r.anchors.Below(r.pathOf(at.Place))
}

// holdBack raises what the real dentry allows: the edits of a change, and a change of attributes.
func (r *Replayer) holdBack(at entry, c wire.Change) error {
	c.Kinds = c.Kinds&editKinds | wire.ChangeAttrs
	return cmp.Or(r.finish(at, c), inotify.ErrHeldBack)
}

// Arrive implements inotify.Kernel.
func (r *Replayer) Arrive(watched inotify.Handle, c wire.Change) error {
	if !r.mount.Alive(watched.Node) {
		return nil
	}
	at, err := r.entryIn(watched, c.Name)
	if err != nil {
		return err
	}
	state, err := r.judge(&at, c)
	switch {
	case err != nil || state == superseded:
		return err
	case state == arrived && c.Type == unix.S_IFDIR:
		return r.moveIn(at)
	case state == arrived && r.mount.IsOpen(c.Ino), r.anchored(at, c):
		return inotify.ErrHeldBack
	}
	at.unlessOpen = true
	if err := r.changeName(at, c); !errors.Is(err, errLookedUp) {
		return err
	}
	return inotify.ErrHeldBack
}

// moveIn raises IN_MOVED_TO with a directory's real dentry, which keeps what is mounted or open below it (W7).
// A lookup moves it outside without an event, and a rename moves it back. Its path is wrong in between, so
// this waits while a program may ask for that.
func (r *Replayer) moveIn(at entry) error {
	if r.anchors.NeedsPath(r.pathOf(at.Place)) {
		return inotify.ErrHeldBack
	}
	away := r.outside(at.Name)
	s := &scene{present: away, absent: at, node: at.node, isDir: true}
	r.pretender.lent.Store(s)
	err := r.play(s, func() error {
		fd, err := pathfd.Open(away.fd, away.path)
		if err != nil {
			return err
		}
		pathfd.Close(fd)
		return unix.Renameat(away.fd, away.path, at.fd, at.path)
	})
	if err != nil { // a program's lookup has moved it back, or it has become a mountpoint
		r.reattach(at, 0)
		return inotify.ErrHeldBack
	}
	return nil
}
