package migrate

import (
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/replica"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/mds/internal/update"
	"github.com/capstan-fs/capstan/wire"
)

// To its importer a fragment is an ordinary directory, whose number clients use in place of the
// real one (docs/internals/ranks.md). It may be split there, but fragments do not nest. So before it
// returns, a small one is merged. A large one detaches its fragments, the last first so that the rest
// keeps one range, and each returns on its own:
//
//	rank X   /big has "/80000" at K                    /big has "/80000" and "/e0000" at K
//	rank K   "/80000" has "/80000" … "/e0000"     ⟶    "/80000" has "/80000" … "/c0000"

// planFrag does nothing unless in is a fragment that is leaving or returning to its directory.
func (m *Migrator) planFrag(q *request.Request, in *cache.Inode) errno.Code {
	if row := m.Subtrees.FragRow(in); row != nil {
		return m.planReturn(q, in.Dir(), row)
	} else if !in.IsFrag() {
		return errno.OK
	}
	dir := in.Container()
	if dir.IsStub() {
		return q.Find(dir.Ino())
	}
	if d, e := q.Fetch(dir); e != errno.OK {
		return e
	} else if d.Header.From != 0 {
		return q.AwaitSplit(d)
	}
	q.Locks.Rd(&dir.Lock[cache.LockAuth]) // the offer has what new entries inherit
	q.Locks.Rd(&dir.Lock[cache.LockXattr])
	return errno.OK
}

func (m *Migrator) planReturn(q *request.Request, d *cache.Dir, row *subtree.Row) errno.Code {
	switch {
	case d.Header.From != 0:
		return q.AwaitSplit(d)
	case len(d.Frags()) == 0:
		row.MustMerge = true // no split meanwhile
		return errno.OK
	case d.Header.Entries == 0:
		return m.Dissolve(q, d.Inode())
	case row.MustDetach || d.Header.Entries > uint64(m.Config.Entries):
		row.MustDetach, row.MustMerge = true, false
		m.Transactions.DetachFrags(row.Ino)
	default:
		row.MustMerge = true
		m.Frags.Consider(d)
	}
	return errno.EBUSY
}

// Dissolve recalls and removes the fragments of an empty directory, so that it can be removed.
func (m *Migrator) Dissolve(q *request.Request, in *cache.Inode) errno.Code {
	m.Host.StopDistributing(in.Ino())
	if x := m.Subtrees.FrozenBy(in); x != nil && x.Req != q.ID() {
		return q.AwaitExport(x)
	}
	for _, f := range in.Dir().Frags() {
		switch x := m.Subtrees.Export(in.Ino()); {
		case f.IsForeignFrag() && x != nil && x.Req != q.ID():
			return q.AwaitExport(x) // see sentAhead
		case f.IsForeignFrag():
			return m.recall(q, f)
		case f.Inode() != nil && f.Inode().Frozen:
			return q.AwaitExport(m.Subtrees.Export(f.Ino()))
		}
	}
	if e := q.LoadFrags(in.Dir()); e != errno.OK {
		return e
	}
	m.Frags.Dissolve(in.Dir())
	return errno.OK
}

// subtractFrag takes a fragment out of the header of d, which counts local entries only. It returns
// the recursive statistics, which stay counted at the fragment's dentry.
func subtractFrag(d, frag *cache.Dir) record.Rstat {
	d.Header.Entries -= frag.Header.Entries
	d.Header.Subdirs -= frag.Header.Subdirs
	d.Header.Change -= frag.Header.Change
	return frag.Stored().Rstat
}

// addFrag is the reverse.
func addFrag(d, frag *cache.Dir, counted record.Rstat) {
	h := &d.Header
	h.Entries += frag.Header.Entries
	h.Subdirs += frag.Header.Subdirs
	h.Change += frag.Header.Change
	h.Mtime = wire.MaxTime(h.Mtime, frag.Header.Mtime)
	h.Ctime = wire.MaxTime(h.Ctime, frag.Header.Ctime)
	d.Replace(counted, frag.Stored().Rstat)
	if counted.RChange != frag.Header.RChange {
		h.RChange++
	}
	frag.Header.Of = d.Inode().Ino()
	frag.Inode().Rec.DropRstat()
}

// Detach makes the unlinked last fragment of an imported fragment independent of it.
func (m *Migrator) Detach(ent *update.Entry, in *cache.Inode, name string) {
	from, begin := in.Dir().FragOf(), cache.Cookie(name)&^cache.FragCookie
	m.Trace.Regroup(in.Ino(), from.Inode().Ino())
	replica.Inherit(in, from.Inode())
	subtree.SetFragEnd(in, subtree.FragEnd(from.Inode()))
	subtree.SetFragEnd(from.Inode(), begin)
	m.reparentRows(ent, from.Inode(), begin, in)
	from.Replace(subtractFrag(from, in.Dir()), record.Rstat{})
	from.Header.Frags = uint32(len(from.Frags()))
	h := &in.Dir().Header
	h.Of, h.Mtime, h.Ctime = 0, from.Header.Mtime, from.Header.Ctime
	m.Stats.MarkDirty(from.Inode())
	ent.AddInode(from.Inode())
	ent.AddHeader(from)
}

// reparentRows records that an imported fragment's dentries from a cookie on have a new parent.
func (m *Migrator) reparentRows(ent *update.Entry, frag *cache.Inode, from uint64, to *cache.Inode) {
	for _, row := range m.Subtrees.NamedIn(frag) {
		if cache.Cookie(row.Name) >= from {
			rec := row.Subtree
			rec.Parent = to.Ino()
			m.Subtrees.Journal(&ent.Update, rec).Acknowledged = row.Acknowledged
			row.Wake()
		}
	}
}

// StableFrag fetches an imported fragment, and waits until nothing in it is changing its fragment
// or its rank.
func (m *Migrator) StableFrag(q *request.Request, in *cache.Inode) (*cache.Dir, errno.Code) {
	d, e := q.Fetch(in)
	if e != errno.OK {
		return nil, e
	}
	if d.Header.From != 0 {
		return nil, q.AwaitSplit(d)
	}
	for _, row := range m.Subtrees.NamedIn(in) {
		if !row.Is(record.Exported) {
			return nil, q.AwaitImport(row)
		}
	}
	return d, errno.OK
}

// planRejoinFrag returns the dentry of imported fragment q.In, whose directory has come here.
func (m *Migrator) planRejoinFrag(q *request.Request, dir *cache.Inode, name string) (*cache.Dentry, errno.Code) {
	d, e := q.Fetch(dir)
	if e != errno.OK {
		return nil, e
	}
	frag, e := m.StableFrag(q, q.In)
	if e != errno.OK {
		return nil, e
	}
	for _, f := range frag.Frags() {
		if f.Inode() == nil {
			continue
		}
		if e := q.FetchHeader(f.Inode()); e != errno.OK {
			return nil, e
		}
	}
	if e := q.LoadFrags(frag); e != errno.OK {
		return nil, e
	}
	q.XLockAll(q.In) // no update may be under these locks when the directory's take over
	return q.PinDentry(m.Cache.Dentry(d, name)), errno.OK
}

func (m *Migrator) rejoinFrag(ent *update.Entry, dn *cache.Dentry, in *cache.Inode) {
	d := dn.Dir()
	m.Trace.Regroup(d.Inode().Ino(), in.Ino())
	addFrag(d, in.Dir(), dn.ForeignRstat())
	m.Cache.Unbind(dn)
	in.Rec.Backs = nil
	if len(in.Dir().Frags()) == 0 {
		m.Cache.Bind(dn, record.Primary, in)
	} else {
		m.flatten(ent, d, in)
	}
	m.reparentRows(ent, in, 0, d.Inode())
	m.Rejoined(ent, in)
	m.Stats.MarkDirty(d.Inode())
	ent.AddDentry(dn)
	ent.AddHeader(in.Dir())
	m.Updates.Submit(ent)
	m.Frags.ConsiderAll(d)
}

// flatten gives d the fragments of in, which becomes a stray.
func (m *Migrator) flatten(ent *update.Entry, d *cache.Dir, in *cache.Inode) {
	for _, from := range slices.Clone(in.Dir().Frags()) {
		frag, to := from.Inode(), m.Cache.Dentry(d, from.Name())
		m.Cache.Unbind(from)
		m.Cache.Bind(to, record.Primary, frag)
		frag.Dir().Header.Of = d.Inode().Ino()
		ent.AddDentry(from)
		ent.AddDentry(to)
		ent.AddHeader(frag.Dir())
	}
	d.Header.Frags = uint32(len(d.Frags()))
	in.Dir().Replace(in.Dir().Stored().Rstat, record.Rstat{})
	h := in.Dir().Stored()
	h.Frags, h.Entries, h.Subdirs, h.Rstat = 0, 0, 0, record.Rstat{RCtime: h.RCtime}
	in.Rec.Nlink, in.Rec.Ctime = 0, wire.MaxTime(in.Rec.Ctime, m.Env.Wall)
	m.Names.AddPrimary(ent, in, m.Cache.StrayDir(in.Ino()))
}
