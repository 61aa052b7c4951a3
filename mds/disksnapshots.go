package mds

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/holds"
	"github.com/capstan-fs/capstan/mds/internal/objio"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/snapread"
	"github.com/capstan-fs/capstan/mds/internal/snaptable"
	"github.com/capstan-fs/capstan/wire"
)

// Snapshots reads snapshots from their objects, for tools. Its methods may be called concurrently if
// its ObjectReader may.
type Snapshots struct {
	reader     snapread.Reader
	unreadable []string
}

// ObjectReader runs a read and waits for it.
type ObjectReader func(ObjectOp) (errno uint32, res []wire.ObjResult)

type syncStore ObjectReader

func (s syncStore) Do(_ journal.Pos, obj wire.ObjectID, ops []wire.ObjOp, done objio.Done) {
	s.readAt(0, 0, obj, ops, done)
}

func (s syncStore) readAt(snap, other wire.SnapID, obj wire.ObjectID, ops []wire.ObjOp, done objio.Done) {
	done(s(ObjectOp{Obj: obj, Ops: ops, Snap: snap, Other: other}))
}

// ReadSnapshots reads the table of a file system that has had so many ranks. It leaves out what it
// cannot read: see Unreadable.
func ReadSnapshots(read ObjectReader, metaPool uint32, ranks int) (_ *Snapshots, err error) {
	s := &Snapshots{reader: snapread.Reader{ReadAt: syncStore(read).readAt, Pool: metaPool, Ranks: func() int { return ranks }}}
	object := snaptable.Object{Store: syncStore(read), Pool: metaPool}
	object.Read(func(t *snaptable.Table, failure error) { s.reader.Table, err = t, failure })
	if err != nil {
		object.Salvage(func(t *snaptable.Table, unreadable []string, failure error) {
			s.reader.Table, s.unreadable, err = t, unreadable, failure
		})
	}
	return s, err
}

// SnapshotTable names the object of the table.
const SnapshotTable = snaptable.ObjectName

// Unreadable lists the damaged keys of the table.
func (s *Snapshots) Unreadable() []string { return s.unreadable }

// Last is the highest id that the table knows to have been used.
func (s *Snapshots) Last() wire.SnapID { return s.reader.Table.Last }

// LostUpTo is the id up to which a rebuilt table may lack rows, or 0.
func (s *Snapshots) LostUpTo() wire.SnapID { return s.reader.Table.LostUpTo }

// Rebuild returns the steps that remove the damaged keys, add rows and raise Last and LostUpTo.
func (s *Snapshots) Rebuild(rows []wire.Snapshot, last wire.SnapID) []wire.ObjOp {
	return snaptable.Rebuild(s.reader.Table, s.unreadable, rows, last)
}

// ForgetLoss returns the step that resets LostUpTo.
func (*Snapshots) ForgetLoss() wire.ObjOp { return snaptable.ForgetLoss() }

// HoldPlace returns the object and the key by which a clone keeps a snapshot from being trimmed.
func HoldPlace(snap wire.SnapID, clone wire.Ino) (object, key string) {
	return holds.Place(snap, clone)
}

// SnapshotsOf returns what a clone reads from, and the directories of the snapshots that an inode names
// as containing it.
func SnapshotsOf(in *InodeRecord) (origins []wire.Origin, roots map[wire.SnapID]wire.Ino, err error) {
	snaps, err := record.DecodeSnaps(in.Snaps)
	if len(snaps.Marks) > 0 {
		roots = map[wire.SnapID]wire.Ino{}
	}
	for _, mark := range snaps.Marks {
		roots[mark.ID] = mark.Root
	}
	return snaps.Origins, roots, err
}

// IsSnapshotObject reports whether an object of the metadata pool is the table, or has the holds of clones.
func IsSnapshotObject(name string) bool {
	return name == snaptable.ObjectName || strings.HasPrefix(name, holds.Prefix)
}

// Rows lists the table in order.
func (s *Snapshots) Rows() []*wire.Snapshot { return s.reader.Table.Rows(0) }

// Get returns a row, or nil.
func (s *Snapshots) Get(id wire.SnapID) *wire.Snapshot { return s.reader.Table.Get(id) }

// Newest returns the latest snapshot up to an id whose contents are kept, or 0.
func (s *Snapshots) Newest(upTo wire.SnapID) wire.SnapID { return s.reader.Table.Newest(0, upTo) }

// Read passes all entries that a request selects to visit, and returns the rest of the replies.
func (s *Snapshots) Read(r wire.SnapRequest, visit func(*wire.SnapEntry) error) (all wire.SnapReply, _ error) {
	for {
		var m wire.SnapReply
		var err error
		s.reader.Read(&r, nil, func(e errno.Code, reply wire.SnapReply) {
			m = reply
			if e != errno.OK {
				err = errors.New(cmp.Or(m.Reason, fmt.Sprintf("snapshot %d: errno %d", r.ID, e)))
			}
		})
		for i := 0; i < len(m.Entries) && err == nil; i++ {
			err = visit(&m.Entries[i])
		}
		all.Header, all.Unshared = m.Header, append(all.Unshared, m.Unshared...)
		r.After = m.Next
		if err != nil || !m.More {
			return all, err
		}
	}
}

// ReadDir is Read for a directory with all its fragments. It returns how many entries their headers count.
func (s *Snapshots) ReadDir(r wire.SnapRequest, visit func(*wire.SnapEntry) error) (uint64, error) {
	m, err := s.Read(r, visit)
	if err == nil {
		_, err = s.Read(wire.SnapRequest{ID: r.ID, Dir: r.Dir, Part: wire.SnapFrags}, func(frag *wire.SnapEntry) error {
			part := r
			if part.Dir = frag.Stat.Ino; slices.Contains(m.Unshared, part.Dir) {
				part.Part = wire.SnapEntries
			}
			n, err := s.ReadDir(part, visit)
			if frag.Remote {
				m.Header.Entries += n
			}
			return err
		})
	}
	return m.Header.Entries, err
}
