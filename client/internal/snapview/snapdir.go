package snapview

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"math/rand/v2"
	"slices"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/snapio"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/internal/base/xattr"
	"github.com/capstan-fs/capstan/wire"
)

// SnapDir returns the entry of a directory's .snap. Its references are those of the directory.
func (v *View) SnapDir(o *op.Op, dir wire.Ino) (inode.Entry, error) {
	a, err := v.snapDirAttr(o, dir|snapio.SnapshotBit)
	if errors.Is(err, syscall.ESTALE) { // it comes from a file handle
		release, findErr := v.find(o, dir)
		if findErr != nil {
			return inode.Entry{}, findErr
		}
		defer o.Unlocked(release)
		a, err = v.snapDirAttr(o, dir|snapio.SnapshotBit)
	}
	if err != nil {
		return inode.Entry{}, err
	}
	v.Inodes.Visit(o, dir, (*inode.Inode).KernelRef)
	return inode.Entry{Ino: a.Ino, Attr: a}, nil
}

// snapDirStat lets those list the snapshots who may list the directory, and its owner change them.
func (v *View) snapDirStat(o *op.Op, ino wire.Ino) (*wire.InodeStat, error) {
	defer o.Unlock(o.Mark())
	st := &wire.InodeStat{}
	in, err := v.Inodes.Named(o, Live(ino))
	if err != nil {
		return st, err
	}
	defer in.Unref()
	if err = v.Permit.Auth(o, in); err == nil && in.HasACL {
		var all []wire.KV
		all, err = v.Requests.Xattrs(o, in)
		if acl, has := xattr.Get(all, xattr.AccessACL); has {
			st.Xattrs = []wire.KV{{Key: xattr.AccessACL, Val: acl}}
		}
	}
	st.Attr = wire.Attr{Mode: syscall.S_IFDIR | 0o200 | in.Attr.Mode&0o555, UID: in.Attr.UID, GID: in.Attr.GID, Nlink: 1,
		Atime: in.Attr.Btime, Mtime: in.Attr.Btime, Ctime: in.Attr.Btime, Btime: in.Attr.Btime}
	return st, err
}

// snapDirAttr has the time of the last new or deleted snapshot. Such a change waits for the lease.
func (v *View) snapDirAttr(o *op.Op, ino wire.Ino) (inode.Attr, error) {
	a, err := v.CachedAttr(o, ino)
	if err != nil {
		return a, err
	}
	x, err := v.lease(o, leaseKey{dir: Live(ino)})
	switch {
	case errors.Is(err, syscall.EACCES): // the key may not list them
		return a, nil
	case err != nil:
		return a, err
	case x.ms == 0: // an older rank does not know the time, and NFS clients must list them again
		x.changed = wire.TimeOf(time.Now())
	}
	if x.changed != (wire.Time{}) {
		a.Atime, a.Mtime, a.Ctime = x.changed, x.changed, x.changed
	}
	return a, nil
}

// CachedAttr is Getattr without the times of .snap, which would take a request.
func (v *View) CachedAttr(o *op.Op, ino wire.Ino) (inode.Attr, error) {
	if !IsSnapDir(ino) {
		return v.Getattr(o, ino)
	}
	st, err := v.snapDirStat(o, ino)
	return inode.Attr{Attr: st.Attr, Ino: ino}, err
}

// lease returns what rank 0 says of a name in .snap, or of the directory.
func (v *View) lease(o *op.Op, key leaseKey) (lease, error) {
	now := v.Env.Now()
	x, valid := v.leases.get(key, now)
	if valid {
		return x, nil
	}
	x.trusted = v.trustFrom()
	m, err := v.Ask(o, wire.OpSnapList, wire.SnapRequest{Dir: key.dir, Name: key.name, Other: wire.SnapLatest, LeaseMs: x.ms})
	if err != nil {
		return x, err
	}
	x.changed, x.ms = m.Changed, m.LeaseMs
	x.until = now + int64(x.ms)*1e6
	if len(m.Snapshots) > 0 {
		x.row = m.Snapshots[0]
	}
	v.leases.put(key, x)
	return x, nil
}

// CheckOwner fails unless the caller may change the snapshots of a directory, or hide them.
func (v *View) CheckOwner(o *op.Op, dir wire.Ino) error {
	f, err := v.Permissions(o, dir|snapio.SnapshotBit)
	if err == nil && !o.Creds().Owns(f) {
		return syscall.EPERM
	}
	return err
}

// change runs a request that only the directory's owner may make.
func (v *View) change(o *op.Op, code wire.Op, r wire.SnapRequest) (*wire.SnapReply, error) {
	if err := v.CheckOwner(o, r.Dir); err != nil {
		return nil, err
	}
	defer v.leases.suspend()()
	return v.Ask(o, code, r)
}

// nonce is the same for a successor process that repeats the kernel's request.
func (v *View) nonce(o *op.Op) uint64 {
	if o.Request != 0 {
		return (v.Sessions.Instance.Nonce + o.Request<<1) | 1
	}
	return rand.Uint64() | 1
}

// Create takes a snapshot.
func (v *View) Create(o *op.Op, snapDir wire.Ino, name string) (inode.Entry, error) {
	if _, err := v.change(o, wire.OpSnapCreate, wire.SnapRequest{Dir: Live(snapDir), Name: name, Nonce: v.nonce(o)}); err != nil {
		return inode.Entry{}, err
	}
	return v.Lookup(o, snapDir, name)
}

// CreateGroup takes the snapshots that a wire.SnapGroupValue describes. The client must have their
// directories cached.
func (v *View) CreateGroup(o *op.Op, snapDir wire.Ino, value []byte) error {
	name, others, ok := wire.ParseSnapGroupValue(value)
	r := wire.SnapRequest{Dir: Live(snapDir), Name: name, Nonce: v.nonce(o), Group: &wire.SnapGroup{Others: others}}
	if !ok || r.Roots() == nil || slices.ContainsFunc(others, snapio.InSnapshot) {
		return syscall.EINVAL
	}
	for _, dir := range others {
		if err := v.CheckOwner(o, dir); err != nil {
			return err
		}
	}
	_, err := v.change(o, wire.OpSnapGroup, r)
	return err
}

// Referenced returns the root of a snapshot, with a reference. It needs no access to the live directory.
func (v *View) Referenced(o *op.Op, ref wire.SnapRef) (Top, error) {
	n, err := v.rootByID(o, ref)
	if err != nil {
		return Top{}, err
	}
	return Top{Ino: n.id, Live: ref.Root}, nil
}

func (v *View) rootByID(o *op.Op, ref wire.SnapRef) (*node, error) {
	until := v.trustFrom()
	m, err := v.Ask(o, wire.OpSnapList, wire.SnapRequest{Dir: ref.Root, ID: ref.ID})
	if err != nil || len(m.Snapshots) == 0 {
		return nil, cmp.Or(err, error(syscall.ENOENT))
	}
	return v.rootOf(o, m.Snapshots[0], until)
}

// Remove deletes one. A successor process goes by its id, since the name may be gone or used again.
func (v *View) Remove(o *op.Op, snapDir wire.Ino, name string) error {
	o.Removing(wire.Time{})
	if o.At(mountstate.Deleting) {
		_, err := v.change(o, wire.OpSnapDelete, wire.SnapRequest{Dir: o.Progress.Ino, ID: wire.SnapID(o.Progress.Tid)})
		return err
	}
	x, err := v.named(o, snapDir, name)
	if err != nil {
		return err
	}
	if p := o.Progress; p != nil {
		p.Ino, p.Tid = x.row.Root, wire.Tid(x.row.ID)
		o.Reach(mountstate.Deleting)
	}
	_, err = v.change(o, wire.OpSnapDelete, wire.SnapRequest{Dir: x.row.Root, ID: x.row.ID})
	if n := v.rootNode(&x.row); n != nil {
		n.snap.trusted.Store(0)
	}
	return err
}

// SetSchedule takes the JSON form of a schedule, or nil to remove it.
func (v *View) SetSchedule(o *op.Op, snapDir wire.Ino, text []byte) error {
	var s wire.SnapSchedule
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.DisallowUnknownFields()
	if text != nil && (decoder.Decode(&s) != nil || s.EverySeconds == 0) {
		return syscall.EINVAL
	}
	if (s.Protected || s.Expendable || s.Paused) && !v.Sessions.With(0).Speaks(wire.Level4) {
		v.Env.Log.Warn().Err(errNeedsLevel4).Msg("snapshot")
		return errNeedsLevel4
	}
	_, err := v.change(o, wire.OpSnapSchedule, wire.SnapRequest{Dir: Live(snapDir), Schedule: &s})
	return err
}

// Protect sets the protection of the snapshot whose root is ino. value is "1", or "0" or nil.
func (v *View) Protect(o *op.Op, ino wire.Ino, value []byte) error {
	n, err := v.node(o, ino)
	switch text := string(value); {
	case err != nil:
		return err
	case n.up != nil:
		return syscall.EROFS
	case value != nil && text != "0" && text != "1":
		return syscall.EINVAL
	}
	_, err = v.Ask(o, wire.OpSnapEdit, wire.SnapRequest{Dir: n.snap.root, ID: n.snap.id, Protect: string(value) == "1"})
	return err
}

// NoteClone tells rank 0 that a directory is being cloned from one in a snapshot.
func (v *View) NoteClone(o *op.Op, from, to wire.Ino) error {
	n, err := v.node(o, from)
	if err == nil {
		_, err = v.Ask(o, wire.OpSnapEdit, wire.SnapRequest{Dir: n.snap.root, ID: n.snap.id, Clone: to})
	}
	if errors.Is(err, errNeedsLevel4) {
		return nil // an older rank lists no clones
	}
	return err
}

// List returns all pages of a listing, oldest first.
func (v *View) List(o *op.Op, r wire.SnapRequest) (rows []wire.Snapshot, _ error) {
	for {
		m, err := v.Ask(o, wire.OpSnapList, r)
		if err != nil {
			return nil, err
		}
		for _, row := range m.Snapshots {
			r.Other = row.ID
			if r.Named == "" || row.Name == r.Named { // an older rank lists all names
				rows = append(rows, row)
			}
		}
		if !m.More {
			return rows, nil
		}
	}
}

func (v *View) named(o *op.Op, snapDir wire.Ino, name string) (lease, error) {
	x, err := v.lease(o, leaseKey{Live(snapDir), name})
	if err == nil && x.row.ID == 0 {
		err = syscall.ENOENT
	}
	return x, err
}

func (v *View) rootNode(row *wire.Snapshot) *node {
	v.mu.Lock()
	defer v.mu.Unlock()
	if n := v.nodes[number(row.ID, row.Root)]; n != nil && n.snap.id == row.ID {
		return n
	}
	return nil
}

// root returns the node of a snapshot, with one more reference.
func (v *View) root(o *op.Op, snapDir wire.Ino, name string) (*node, error) {
	x, err := v.named(o, snapDir, name)
	if err != nil {
		return nil, err
	}
	return v.rootOf(o, x.row, x.trusted)
}

// rootOf does so for a row that is sure to be kept until some time.
func (v *View) rootOf(o *op.Op, row wire.Snapshot, until int64) (*node, error) {
	v.Sessions.RaiseBarrier(row.Barrier)
	snap, at := &snapshot{id: row.ID, root: row.Root, created: row.Created}, place{parent: row.Root | snapio.SnapshotBit, name: row.Name}
	if n := v.rootNode(&row); n != nil {
		snap = n.snap
		if row.Ticket == nil || n.stat().Ticket != nil && *row.Ticket == *n.stat().Ticket {
			snap.trusted.Store(until)
			return v.add(snap, nil, at, n.entry.Load()), nil
		}
	}
	snap.trusted.Store(until)
	m, err := v.readOne(o, snap, &dirfrag{ino: row.Root, ticket: row.Ticket}, wire.SnapRequest{Part: wire.SnapRoot})
	if err != nil {
		return nil, err
	}
	return v.add(snap, nil, at, &m.Entries[0]), nil
}
