package snapview

import (
	"bytes"
	"cmp"
	"encoding/json"
	"math/rand/v2"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/snapio"
	"github.com/capstan-fs/capstan/internal/base/xattr"
	"github.com/capstan-fs/capstan/wire"
)

// SnapDir returns the entry of a directory's .snap. Its references are those of the directory.
func (v *View) SnapDir(o *op.Op, dir wire.Ino) (inode.Entry, error) {
	a, err := v.snapDirAttr(o, dir|snapio.SnapshotBit)
	if err != nil {
		return inode.Entry{}, err
	}
	v.Inodes.Visit(o, dir, (*inode.Inode).KernelRef)
	return inode.Entry{Ino: a.Ino, Attr: a}, nil
}

// snapDirStat lets those list the snapshots who may list the directory, and its owner change them.
func (v *View) snapDirStat(o *op.Op, ino wire.Ino) (*wire.InodeStat, error) {
	defer o.Unlock(o.Mark())
	st, now := &wire.InodeStat{}, wire.TimeOf(time.Now())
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
		Atime: now, Mtime: now, Ctime: now, Btime: in.Attr.Btime}
	return st, err
}

func (v *View) snapDirAttr(o *op.Op, ino wire.Ino) (inode.Attr, error) {
	st, err := v.snapDirStat(o, ino)
	return inode.Attr{Attr: st.Attr, Ino: ino}, err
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
	return v.Ask(o, code, r)
}

// Create takes a snapshot.
func (v *View) Create(o *op.Op, snapDir wire.Ino, name string) (inode.Entry, error) {
	nonce := rand.Uint64()
	if o.Request != 0 { // the same for a successor process that repeats the kernel's request
		nonce = v.Sessions.Instance.Nonce + o.Request<<1
	}
	if _, err := v.change(o, wire.OpSnapCreate, wire.SnapRequest{Dir: Live(snapDir), Name: name, Nonce: nonce | 1}); err != nil {
		return inode.Entry{}, err
	}
	return v.Lookup(o, snapDir, name)
}

// Remove deletes one.
func (v *View) Remove(o *op.Op, snapDir wire.Ino, name string) error {
	row, err := v.named(o, snapDir, name)
	if err != nil {
		return err
	}
	_, err = v.change(o, wire.OpSnapDelete, wire.SnapRequest{Dir: row.Root, ID: row.ID})
	if n := v.rootNode(&row); n != nil {
		n.snap.trusted.Store(0)
	}
	return err
}

// SetSchedule takes the JSON form of a schedule, or nil to remove it.
func (v *View) SetSchedule(o *op.Op, snapDir wire.Ino, text []byte) error {
	var s wire.SnapSchedule
	decoder := json.NewDecoder(bytes.NewReader(text))
	if decoder.DisallowUnknownFields(); text != nil && (decoder.Decode(&s) != nil || s.EverySeconds == 0) {
		return syscall.EINVAL
	}
	_, err := v.change(o, wire.OpSnapSchedule, wire.SnapRequest{Dir: Live(snapDir), Schedule: &s})
	return err
}

// List returns the snapshots of a directory, oldest first. With 0 it returns the whole table.
func (v *View) List(o *op.Op, dir wire.Ino) (rows []wire.Snapshot, _ error) {
	for r := (wire.SnapRequest{Dir: dir}); ; r.Other = rows[len(rows)-1].ID {
		m, err := v.Ask(o, wire.OpSnapList, r)
		if err != nil {
			return nil, err
		}
		if rows = append(rows, m.Snapshots...); !m.More {
			return rows, nil
		}
	}
}

func (v *View) named(o *op.Op, snapDir wire.Ino, name string) (wire.Snapshot, error) {
	m, err := v.Ask(o, wire.OpSnapList, wire.SnapRequest{Dir: Live(snapDir), Name: name})
	if err != nil || len(m.Snapshots) == 0 || name == "" {
		return wire.Snapshot{}, cmp.Or(err, error(syscall.ENOENT))
	}
	return m.Snapshots[0], nil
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
	until := v.trustFrom()
	row, err := v.named(o, snapDir, name)
	if err != nil {
		return nil, err
	}
	v.Sessions.RaiseBarrier(row.Barrier)
	snap, at := &snapshot{id: row.ID, root: row.Root, created: row.Created}, place{parent: snapDir, name: name}
	if n := v.rootNode(&row); n != nil {
		if snap = n.snap; row.Ticket == nil || n.stat().Ticket != nil && *row.Ticket == *n.stat().Ticket {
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
