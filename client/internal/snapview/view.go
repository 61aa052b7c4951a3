// Package snapview is a client's view of snapshots: the .snap directories (snapdir.go), and the trees in
// them. These never change, so they are cached without caps. But the OSDs would answer for a deleted
// snapshot with newer data, so each read ends with a check that the snapshot still exists (SN2).
//
// The package numbers its inodes itself. That of .snap is the directory's with snapio.SnapshotBit. The
// others also have treeBit, and are XORed with a hash of the snapshot's id. So a number is the same on every
// mount, and its inode can be found again from it alone (seek.go).
package snapview

import (
	"errors"
	"fmt"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/client/internal/extent"
	"github.com/capstan-fs/capstan/client/internal/fileio"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/lock"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/permission"
	"github.com/capstan-fs/capstan/client/internal/request"
	"github.com/capstan-fs/capstan/client/internal/session"
	"github.com/capstan-fs/capstan/client/internal/snapio"
	"github.com/capstan-fs/capstan/internal/base/perm"
	"github.com/capstan-fs/capstan/internal/base/xattr"
	"github.com/capstan-fs/capstan/wire"
)

const treeBit = snapio.SnapshotBit >> 1

// View has the inodes that the kernel or a program refers to.
type View struct {
	Env      *op.Env
	Sessions *session.Set
	Inodes   *inode.Table
	Requests *request.Sender
	Files    *fileio.Files
	Permit   *permission.Checker
	OSDs     snapio.Objecter
	// Find makes the client cache a live directory that its mount reaches, until release is called.
	Find func(k *op.Caller, dir wire.Ino) (release func(), err error)
	// Top is the root of the mount, if that is a .snap or lies below one. It is set before the first use.
	Top Top

	leases   leases
	mu       lock.Leaf
	nodes    map[wire.Ino]*node
	restored map[wire.Ino]place // known to the kernel from before a takeover
	recent   entryCache
}

type snapshot struct {
	id      wire.SnapID
	root    wire.Ino
	created wire.Time
	trusted atomic.Int64 // until when it is sure to be kept
}

type place struct {
	parent wire.Ino
	name   string
	refs   uint64 // guarded by View.mu
}

// node is an inode of a snapshot.
type node struct {
	place
	id     wire.Ino
	snap   *snapshot
	up     *node // nil at the root
	opens  int   // guarded by View.mu
	entry  atomic.Pointer[wire.SnapEntry]
	dir    atomic.Pointer[dirfrag]           // nil until it is read
	owners atomic.Pointer[[]wire.OwnerQuota] // of a counted tree; nil until they are read
	blocks atomic.Uint64                     // of a sparse file, plus 1; 0: not counted
}

func (n *node) stat() *wire.InodeStat { return &n.entry.Load().Stat }
func (n *node) isDir() bool           { return n.stat().Attr.Mode&syscall.S_IFMT == syscall.S_IFDIR }

func number(snap wire.SnapID, ino wire.Ino) wire.Ino {
	return snapio.SnapshotBit | treeBit | (ino^snap.InoMask())%treeBit
}

// Top is such a root. Live is the number that a directory of a snapshot has in the live tree.
type Top struct{ Ino, Live wire.Ino }

// shownBit marks the st_ino of the inodes in snapshots. Their own numbers exceed 2^53, and a program that
// keeps st_ino in a double could not tell them apart.
const shownBit wire.Ino = 1 << 52

// IsShown reports whether a number is such a one.
func IsShown(ino wire.Ino) bool { return ino/shownBit == 1 }

// Shown returns the st_ino of any inode. A mount of one snapshot shows the numbers of the live tree, so
// that a backup program recognises the files in the next one.
func (v *View) Shown(ino wire.Ino) wire.Ino {
	const shownTreeBit = shownBit >> 1
	switch {
	case !snapio.InSnapshot(ino):
		return ino
	case IsSnapDir(ino):
		// The commands of version 0.3.0 recognise a .snap by SnapshotBit. A double holds a number of
		// that size exactly if it is a multiple of 8.
		return snapio.SnapshotBit | (ino%shownTreeBit)*8
	case v.Top.Live != 0:
		return ino ^ v.Top.Ino ^ v.Top.Live
	}
	return shownBit | shownTreeBit | ino%shownTreeBit
}

// Live returns the directory of a .snap, and any other number unchanged.
func Live(ino wire.Ino) wire.Ino {
	if IsSnapDir(ino) {
		return ino &^ snapio.SnapshotBit
	}
	return ino
}

// IsSnapDir reports whether a number is that of a .snap.
func IsSnapDir(ino wire.Ino) bool { return ino&(snapio.SnapshotBit|treeBit) == snapio.SnapshotBit }

// add returns the node of an entry, with one more reference.
func (v *View) add(snap *snapshot, up *node, at place, e *wire.SnapEntry) *node {
	v.mu.Lock()
	defer v.mu.Unlock()
	id := number(snap.id, e.Stat.Ino)
	n := v.nodes[id]
	for ; n != nil && (n.snap.id != snap.id || n.stat().Ino != e.Stat.Ino); n = v.nodes[id] { // two snapshots collide
		id = number(0, id+1)
	}
	if n == nil {
		if v.nodes == nil {
			v.nodes = map[wire.Ino]*node{}
		}
		n = &node{place: place{at.parent, at.name, v.restored[id].refs}, id: id, snap: snap, up: up}
		v.nodes[id] = n
		delete(v.restored, id)
	} else if old := n.stat().Ticket; old != nil && e.Stat.Ticket != nil && *old != *e.Stat.Ticket {
		n.dir.Store(nil)
	}
	n.entry.Store(e)
	n.refs++
	return n
}

// Count adds references to an inode of a tree, or takes them back.
func (v *View) Count(ino wire.Ino, more, fewer uint64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	delete(v.restored, ino)
	if v.nodes[ino] != nil {
		n := v.nodes[ino]
		if n.refs = n.refs + more - min(fewer, n.refs+more); n.refs == 0 && n.opens == 0 {
			delete(v.nodes, ino)
		}
	}
}

func (v *View) node(o *op.Op, ino wire.Ino) (*node, error) {
	v.mu.Lock()
	n, at := v.nodes[ino], v.restored[ino]
	v.mu.Unlock()
	if n != nil {
		return n, v.check(o, n.snap)
	} else if at.parent == 0 {
		return v.seek(o, ino)
	}
	n, err := v.child(o, at.parent, at.name)
	if err == nil {
		v.Count(n.id, 0, 1)
	}
	if errors.Is(err, syscall.ENOENT) || err == nil && n.id != ino {
		return nil, syscall.ESTALE
	}
	return n, err
}

// Restore notes an inode of the mount's previous process. It is looked up at its next use.
func (v *View) Restore(ino, parent wire.Ino, name string, refs uint64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.restored == nil {
		v.restored = map[wire.Ino]place{}
	}
	if snapio.InSnapshot(ino) && !IsSnapDir(ino) && refs > v.restored[ino].refs {
		v.restored[ino] = place{parent, name, refs}
	}
}

// trustFrom returns how long an answer to a request of this moment holds: session_validity.
func (v *View) trustFrom() int64 { return v.Env.Now() + 3*v.Sessions.KernelLimit() }

func (v *View) check(o *op.Op, s *snapshot) error {
	if v.Env.Now() < s.trusted.Load() {
		return nil
	}
	until := v.trustFrom()
	_, err := v.Ask(o, wire.OpSnapList, wire.SnapRequest{Dir: s.root, ID: s.id})
	if err == nil {
		s.trusted.Store(until)
	} else if errors.Is(err, syscall.ENOENT) {
		return syscall.ESTALE
	}
	return err
}

var errNeedsLevel4 = fmt.Errorf("this needs version 0.4.0: upgrade the MDS of rank 0: %w", syscall.EOPNOTSUPP)

// Ask sends a request to rank 0.
func (v *View) Ask(o *op.Op, code wire.Op, r wire.SnapRequest) (*wire.SnapReply, error) {
	return v.finish(o, v.Requests.Send(o, &wire.Request{Op: code, Snap: &r}))
}

func (v *View) finish(o *op.Op, cl *request.Call) (*wire.SnapReply, error) {
	err := v.Requests.Finish(o, cl)
	errno, answered := errors.AsType[syscall.Errno](err)
	switch {
	case err == nil:
		return cl.Reply.Snap, nil
	case errno == syscall.ENOSYS && cl.Req.Op == wire.OpSnapList:
		return &wire.SnapReply{}, nil
	case errno == syscall.ENOSYS && (cl.Req.Op == wire.OpSnapEdit || cl.Req.Op == wire.OpSnapGroup):
		return nil, errNeedsLevel4
	case errno == syscall.ENOSYS:
		err = fmt.Errorf("snapshots need version 0.3.0: upgrade the MDS of rank 0: %w", syscall.EOPNOTSUPP)
	case !answered || cl.Reply == nil || cl.Reply.Snap == nil || cl.Reply.Snap.Reason == "":
		return nil, err
	default:
		err = fmt.Errorf("%s: %w", cl.Reply.Snap.Reason, errno)
	}
	v.Env.Log.Warn().Err(err).Stringer("op", cl.Req.Op).Msg("snapshot") // a system call returns only the errno
	return nil, err
}

// Lookup finds a name, and adds a reference to its inode.
func (v *View) Lookup(o *op.Op, dir wire.Ino, name string) (inode.Entry, error) {
	if IsSnapDir(dir) && name == "." {
		return v.SnapDir(o, Live(dir))
	}
	var n *node
	var err error
	if name != "." && name != ".." {
		n, err = v.child(o, dir, name)
	} else if n, err = v.node(o, dir); err == nil {
		if name == ".." && n.up == nil {
			return v.SnapDir(o, n.snap.root)
		} else if name == ".." {
			n = n.up
		}
		n = v.add(n.snap, n.up, place{parent: n.parent, name: n.name}, n.entry.Load())
	}
	if err != nil {
		return inode.Entry{}, err
	}
	return v.show(o, n)
}

// show takes the caller's reference back if it fails.
func (v *View) show(o *op.Op, n *node) (inode.Entry, error) {
	a, err := v.attr(o, n)
	if err != nil {
		v.Count(n.id, 0, 1)
		return inode.Entry{}, err
	}
	// The name of a snapshot has no timeout, since its lease is the mount's. With a key that squashes
	// root, each step of a path must come to the mount.
	if key := v.Sessions.Identity; n.up == nil || key != nil && key.RootSquash {
		return inode.Entry{Ino: n.id, Attr: a}, nil
	}
	return inode.TimedEntry(a, v.Env.Now()), nil
}

// Getattr is what stat shows.
func (v *View) Getattr(o *op.Op, ino wire.Ino) (inode.Attr, error) {
	if IsSnapDir(ino) {
		return v.snapDirAttr(o, ino)
	}
	n, err := v.node(o, ino)
	if err != nil {
		return inode.Attr{}, err
	}
	return v.attr(o, n)
}

func (v *View) attr(o *op.Op, n *node) (a inode.Attr, err error) {
	a = inode.Attr{Attr: n.stat().Attr, Ino: n.id, TTL: time.Duration(v.Sessions.KernelLimit())}
	switch {
	case n.entry.Load().Denied:
	case n.isDir():
		var d *dirfrag
		if d, err = v.dirOf(o, n); err == nil {
			a.Size, a.Nlink, a.Mtime, a.Ctime = d.Entries, 2+uint32(d.Subdirs), d.Mtime, wire.MaxTime(a.Ctime, d.Ctime)
		}
	case a.Sparse && !o.SkipBlocks:
		a.Blocks, err = v.countBlocks(o, n)
	case a.Mode&syscall.S_IFMT == syscall.S_IFREG:
		a.Blocks = extent.Between(0, a.Size).Space() / 512
	}
	return a, err
}

// Stat returns all that is known of an inode. The caller must not change it.
func (v *View) Stat(o *op.Op, ino wire.Ino) (*wire.InodeStat, error) {
	if IsSnapDir(ino) {
		return v.snapDirStat(o, ino)
	}
	n, err := v.node(o, ino)
	if err != nil {
		return &wire.InodeStat{}, err
	}
	return n.stat(), nil
}

// Permissions returns mode, owner and ACL.
func (v *View) Permissions(o *op.Op, ino wire.Ino) (perm.File, error) {
	st, err := v.Stat(o, ino)
	acl, _ := xattr.Get(st.Xattrs, xattr.AccessACL)
	return perm.File{Mode: st.Attr.Mode, UID: st.Attr.UID, GID: st.Attr.GID, ACL: acl}, err
}
