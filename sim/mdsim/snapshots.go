package mdsim

import (
	"fmt"
	"maps"
	"reflect"
	"slices"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/wire"
)

// snapshots takes and deletes them beside the other work. Each is read at once, and enters the history
// as one read of all trees of its group (SN1, SN10). It is read again before its deletion (SN2 to SN5).
type snapshots struct {
	roots map[wire.Ino]bool // that were asked for
	live  []taken
	asker *client // whose request is under way
	ended bool

	groups map[uint64]int // the size of each whose snapshots nobody has deleted, by nonce
}

type taken struct {
	wire.Snapshot
	tree tree
}

// tree is the inodes of a snapshot.
type tree map[wire.Ino]treeNode

type treeNode struct {
	mode, nlink uint32
	names       map[string]wire.Ino
}

func (s *snapshots) idle() bool { return s.asker == nil || s.asker.dead }

func (w *World) beginSnapshots() {
	w.snaps.roots, w.snaps.groups = map[wire.Ino]bool{}, map[uint64]int{}
	w.mon.now(&mon.AllowSnapshots{OSDEpoch: w.mon.state.OSD.Epoch, FSEpoch: w.mon.state.FS.Epoch})
	w.snapshotLater()
}

func (w *World) snapshotLater() {
	w.after(w.between(10*ms, 200*ms), func() {
		if w.healed {
			return
		}
		w.snapshotLater()
		if c := w.clients[w.rng.IntN(len(w.clients))]; !c.dead && w.snaps.idle() {
			w.snaps.asker = c
			c.do(func() { w.changeSnapshots(c) })
		}
	})
}

func (w *World) changeSnapshots(c *client) {
	s, root := &w.snaps, wire.RootIno
	if len(s.live) > 2 && w.dice(0.4) {
		w.checkSnapshots()
		i := w.rng.IntN(len(s.live))
		delete(s.groups, s.live[i].Nonce)
		c.deleteSnapshot(s.live[i].Snapshot, func(*record) { s.asker = nil })
		s.live = slices.Delete(s.live, i, i+1)
		return
	}
	// Snapshots of everything would hide mistakes in what those of a part cover.
	dirs := slices.DeleteFunc(slices.Clone(c.all), func(n *node) bool { return !n.isDir() || n.ino == wire.RootIno && w.opt.Seed%3 != 0 })
	switch {
	case len(s.live) > 0 && w.dice(0.5):
		root = s.live[w.rng.IntN(len(s.live))].Root
	case len(dirs) > 0:
		root = dirs[w.rng.IntN(len(dirs))].ino
	}
	r := &wire.SnapRequest{Dir: root}
	for len(dirs) > 0 && w.dice(0.4) {
		if other := dirs[w.rng.IntN(len(dirs))].ino; !slices.Contains(r.Roots(), other) {
			r.Group = &wire.SnapGroup{Others: append(r.Roots()[1:], other)}
		}
	}
	w.takeSnapshots(c, r)
}

// takeSnapshots completes and sends a request that has only its roots.
func (w *World) takeSnapshots(c *client, r *wire.SnapRequest) {
	s, code := &w.snaps, wire.OpSnapCreate
	if r.Group != nil {
		code = wire.OpSnapGroup
	}
	for _, root := range r.Roots() {
		s.roots[root] = true
	}
	rec := c.note(record{op: wire.OpSnapCreate, ino: r.Dir, group: r.Roots()[1:]})
	r.Name, r.Nonce = fmt.Sprint(rec.call), uint64(rec.call)
	s.groups[r.Nonce] = len(r.Roots())
	c.start(&wire.Request{Op: code, Snap: r}, rec, func(m *wire.Reply) {
		s.asker = nil
		switch {
		case m == nil || errno(m.Errno) == eSTALE || errno(m.Errno) == eBUSY || w.refusedForDamage(m):
		case m.Errno != 0 || len(m.Snap.Snapshots) != len(r.Roots()):
			w.fail("errno %d and %+v answer %v", m.Errno, m.Snap, rec)
		default:
			rec.ret, rec.until, rec.tree = w.tick(), w.now, tree{}
			for _, row := range m.Snap.Snapshots {
				w.addSnapshot(row, rec.tree)
			}
		}
	})
}

// addSnapshot reads a new one, and adds its inodes to those of its group.
func (w *World) addSnapshot(row wire.Snapshot, group tree) {
	t := w.readTree(w.snapshotTable(), row)
	for _, ino := range slices.Sorted(maps.Keys(t)) {
		if other, shared := group[ino]; shared && !reflect.DeepEqual(other, t[ino]) {
			w.fail("SN10: %v is %v in snapshot %d, and %v in another of its group", ino, t[ino], row.ID, other)
		}
		group[ino] = t[ino]
	}
	w.snaps.live = append(w.snaps.live, taken{row, t})
	w.checkWriters(row.ID, t)
	w.res.Snapshots++
	w.say("snapshot %d of %v: %v", row.ID, row.Root, t)
}

// checkGroups wants all or none of a group to exist, whether its request was answered or not (SN10).
func (w *World) checkGroups(table *mds.Snapshots) {
	live := map[uint64]int{}
	for _, row := range table.Rows() {
		if row.State == wire.SnapLive {
			live[row.Nonce]++
		}
	}
	for _, nonce := range slices.Sorted(maps.Keys(live)) {
		if size, whole := w.snaps.groups[nonce]; whole && live[nonce] != size {
			w.fail("SN10: %d of the %d snapshots named %d exist", live[nonce], size, nonce)
		}
	}
}

// checkWriters wants all who may write to a file of a new snapshot to name it (SN6). The clients write
// no data, so their caps stand for their writes.
func (w *World) checkWriters(id wire.SnapID, t tree) {
	for _, c := range w.clients {
		for _, in := range c.all {
			_, covered := t[in.ino]
			if covered && !c.dead && !c.fenced() && in.at.usable() && in.cap.issued.Has(caps.FileWr) && in.cap.keep < id {
				w.fail("SN6: c%d may write to %v, and names snapshot %d instead of %d", c.num, in.ino, in.cap.keep, id)
			}
		}
	}
}

func (c *client) deleteSnapshot(row wire.Snapshot, then func(*record)) {
	rec := &record{op: wire.OpSnapDelete}
	c.start(&wire.Request{Op: rec.op, Snap: &wire.SnapRequest{Dir: row.Root, ID: row.ID}}, rec, func(*wire.Reply) { then(rec) })
}

func (w *World) snapshotTable() *mds.Snapshots {
	table, err := mds.ReadSnapshots(func(op mds.ObjectOp) (uint32, []wire.ObjResult) {
		e, res, _ := w.store.do(wire.Instance{}, op)
		return e, res
	}, metaPool, maxRanks)
	if err != nil {
		panic(err)
	}
	return table
}

func (w *World) readTree(table *mds.Snapshots, row wire.Snapshot) tree {
	t := tree{}
	var add func(*wire.SnapEntry) error
	add = func(e *wire.SnapEntry) error {
		w.identify(&e.Stat)
		n, isDir := treeNode{e.Stat.Attr.Mode & 0o7777, e.Stat.Attr.Nlink, map[string]wire.Ino{}}, e.Stat.Attr.Mode&0o170000 == 0o040000
		if _, twice := t[e.Stat.Ino]; twice && isDir {
			return fmt.Errorf("%v is in two places", e.Stat.Ino)
		}
		t[e.Stat.Ino] = n
		if !isDir {
			return nil
		}
		counted, err := table.ReadDir(wire.SnapRequest{ID: row.ID, Dir: e.Stat.Ino}, func(child *wire.SnapEntry) error {
			n.names[child.Name] = child.Stat.Ino
			return add(child)
		})
		if err == nil && counted != uint64(len(n.names)) {
			return fmt.Errorf("%v counts %d entries and has %v", e.Stat.Ino, counted, n.names)
		}
		return err
	}
	if _, err := table.Read(wire.SnapRequest{ID: row.ID, Dir: row.Root, Part: wire.SnapRoot}, add); err != nil {
		w.fail("snapshot %d of %v is damaged: %v", row.ID, row.Root, err)
	}
	return t
}

func (w *World) checkSnapshots() {
	table, previous := w.snapshotTable(), map[wire.Ino]taken{}
	w.checkGroups(table)
	for _, s := range w.snaps.live {
		if now := w.readTree(table, s.Snapshot); !reflect.DeepEqual(now, s.tree) {
			w.fail("snapshot %d of %v has changed from\n%v to\n%v", s.ID, s.Root, s.tree, now)
		}
		if p, exists := previous[s.Root]; exists {
			w.checkDiff(table, s, p, s.Root)
			w.checkDiff(table, p, s, s.Root)
		}
		previous[s.Root] = s
	}
}

// checkDiff reports whether anything at or below an inode differs in b. If so, a must name it (SN9).
func (w *World) checkDiff(table *mds.Snapshots, a, b taken, ino wire.Ino) bool {
	x, y, changed := a.tree[ino], b.tree[ino], map[string]bool{}
	if len(x.names) > 0 {
		if _, err := table.ReadDir(wire.SnapRequest{ID: a.ID, Other: b.ID, Dir: ino, Part: wire.SnapChanged}, func(e *wire.SnapEntry) error {
			changed[e.Name] = true
			return nil
		}); err != nil {
			w.fail("%v", err)
		}
	}
	differs := x.mode != y.mode || len(x.names) != len(y.names)
	for _, name := range w.names {
		if child := x.names[name]; child != 0 && (child != y.names[name] || w.checkDiff(table, a, b, child)) {
			differs = true
			if !changed[name] {
				w.fail("SN9: the diff of snapshots %d and %d misses %v/%s:\n%v\n%v", a.ID, b.ID, ino, name, a.tree, b.tree)
			}
		}
	}
	return differs
}

// endSnapshots deletes all, after the purges. The final fsck must then find nothing of them (SN7).
func (w *World) endSnapshots() {
	w.run(25*second, nil)
	w.checkSnapshots()
	c := w.newClient()
	for _, row := range w.snapshotTable().Rows() {
		w.await("a deletion", func(k func(*record)) { c.deleteSnapshot(*row, k) })
	}
	w.snaps.ended = true
}

// showsRoots reports whether the snapshots of a request all show the present state.
func (s *search) showsRoots(o *op) bool {
	for _, root := range o.rec.group {
		if i := slices.Index(s.inos, root); i >= 0 && !s.isTree(int32(i), o.rec.tree) {
			return false
		}
	}
	return s.isTree(o.i, o.rec.tree)
}

// isTree reports whether a snapshot shows the present state at and below inode i.
func (s *search) isTree(i int32, t tree) bool {
	n := t[s.inos[i]]
	if i != 1 && int32(n.mode) != s.get(i, cellMode) || int32(n.nlink) != s.get(i, cellNlink) {
		return false
	}
	for k, name := range s.w.names {
		if child := s.get(i, cells+int32(k)); s.inos[child] != n.names[name] || child != 0 && !s.isTree(child, t) {
			return false
		}
	}
	return true
}

// keptBySnapshots reports whether r may have failed to remove a directory because that has some.
func (s *search) keptBySnapshots(i int32, r *record) bool {
	return r.errno == eNOTEMPTY && s.w.snaps.roots[s.inos[i]]
}
