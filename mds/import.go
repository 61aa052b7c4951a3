package mds

import (
	"fmt"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/wire"
)

// Import: the other side of an export. Between the entry that says that a directory may be ours and
// the exporter's word it is served to nobody (XP4); a replay that finds that entry asks (XP5).

// onExport journals that the directory may be ours, and says so when that is durable.
func (r *Rank) onExport(from wire.Rank, m *wire.Export) {
	t := r.subtrees.Get(m.Ino)
	if t != nil && t.Rank == from && t.Attempt >= m.Attempt && t.State != record.Exported {
		if t.State == record.Importing && t.Attempt == m.Attempt {
			r.peers.Send(from, r.log.End(), &wire.Imported{Ino: m.Ino, Attempt: m.Attempt})
		}
		return // said again, or of a life before
	}
	if t != nil && t.State == record.Exported && !t.Named && t.Rank == from && !m.Back {
		// We gave it back, and were not told that it arrived; it did, or it would not be offered again.
		// But an offer may be of a life before: our line goes by the proper answer only.
		r.peers.Send(from, r.log.End(), r.subtrees.Outcome(t))
		t.Wait(func() { r.onExport(from, m) })
		return
	}
	if again := func() { r.onExport(from, m) }; m.Back && (r.txns.AfterLinking(m.Ino, again) || r.subtrees.WhenThawed(r.cache, t, again)) {
		return
	}
	if e := r.refuses(from, t, m); e != ok {
		if e == eBUSY && m.Back {
			t.Denied = true
		}
		r.peers.Send(from, r.log.End(), &wire.Imported{Ino: m.Ino, Attempt: m.Attempt, Errno: uint32(e)})
		return
	}
	if r.locks.AwaitClients(m, func() { r.onExport(from, m) }) {
		return
	}
	line := record.Subtree{Ino: m.Ino, State: record.Importing, Rank: from, Attempt: m.Attempt, Named: m.Back, Parent: m.Parent, Name: m.Name, Path: m.Path,
		Pin: m.Pin, Dentry: m.Dentry, Header: m.Header, Bounds: m.Bounds}
	if m.Back { // we know best where we have its name: the directory may be a fragment of the one that users know
		line.Parent, line.Name = t.Parent, t.Name
		line.Bounds = append([]wire.Bound{t.ExportedBound()}, m.Bounds...)
	}
	ent := r.updates.Begin()
	n := r.subtrees.Journal(&ent.Update, line)
	if t != nil {
		n.TakeWaiters(t)
	}
	pos := r.updates.Submit(ent)
	r.peers.Send(from, pos, &wire.Imported{Ino: m.Ino, Attempt: m.Attempt})
	if r.fault(FaultServePending) {
		n.Installing = true
		r.finishImport(n)
	}
}

// refuses says why a directory is not taken.
func (r *Rank) refuses(from wire.Rank, t *subtree.Row, m *wire.Export) errno.Code {
	_, _, err := decodeMoved(m.Ino, m.Dentry, m.Header)
	switch {
	case err != nil:
		r.logf(LogError, "mds.%d offers a directory that cannot be read: %v", from, err)
		return eIO
	case m.Back && r.leavesFor(from, t):
		return eBUSY
	case m.Back && (t == nil || t.State == record.Imported || t.Rank != from || !t.Named):
		return eSTALE // its name is not ours
	case !m.Back && t != nil && (t.State != record.Importing || t.Rank != from):
		return eBUSY
	case !m.Back && r.env.Retiring():
		return eBUSY // there should be fewer ranks
	case !m.Back && (r.cache.Inode(m.Ino) != nil || r.cache.LinksDir(m.Ino).Has(cache.StrayName(m.Ino))): // a file has no line any more when it is offered again
		return eBUSY
	}
	return ok
}

// leavesFor reports whether t is a part that has gone before its directory: it is not to come back meanwhile. One that
// is given back in order to be removed takes all parts home first.
func (r *Rank) leavesFor(to wire.Rank, t *subtree.Row) bool {
	if !r.subtrees.IsExportedFrag(t) {
		return false
	}
	x := r.exports[t.Parent]
	return x != nil && x.alive() && x.To == to && x.q.Verb() != "giveback"
}

func decodeMoved(ino wire.Ino, dentry, header []byte) (rec record.Dentry, hdr record.Header, err error) {
	file := len(header) == 0
	if rec, err = record.DecodeDentry(dentry); err == nil && !file {
		hdr, err = record.DecodeHeader(header)
	}
	if err == nil && (rec.Kind != record.Primary || rec.Inode == nil || rec.Ino != ino || rec.Inode.Ino != ino || (rec.Inode.Mode&record.ModeType != record.ModeDir) != file || ino < wire.FirstFreeIno) {
		err = fmt.Errorf("the record of %v is neither a directory's nor a file's", ino)
	}
	return rec, hdr, err
}

// onExportEnd: the exporter has decided.
func (r *Rank) onExportEnd(from wire.Rank, m *wire.ExportEnd) {
	t := r.subtrees.Get(m.Ino)
	if !m.Won {
		r.locks.AbortImport(m.Ino, m.Attempt)
	} else if r.txns.AfterCommit(m.Attempt, func() { r.onExportEnd(from, m) }) { // it has to do with what we are about to hear of
		return
	}
	switch {
	case m.Won && t != nil && t.DentryMoved(m):
		r.renewBound(from, t, m)
	case t == nil || t.Rank != from || t.Attempt != m.Attempt:
		if m.Won {
			// We had it and gave it on, or back: whoever asks for it is told by the table. Or it is home again.
			r.sayImported(from, m)
		}
	case t.State == record.Imported:
		r.sayImported(from, m)
	case t.State != record.Importing || t.Installing:
	case !m.Won:
		r.abandonImport(t)
	default:
		t.Installing = true
		r.finishImport(t)
	}
}

// sayImported says that we shall not ask again. The index must lead to the directory before its other rank forgets
// where it went.
func (r *Rank) sayImported(to wire.Rank, m *wire.ExportEnd) {
	end := func() { r.peers.Send(to, r.log.End(), &wire.ImportEnded{Ino: m.Ino, Attempt: m.Attempt}) }
	if in := r.cache.Inode(m.Ino); in != nil && in.Primary() != nil {
		r.cache.WhenIndexed(in.Primary(), end)
	} else {
		end()
	}
}

// abandonImport: the exporter kept it.
func (r *Rank) abandonImport(t *subtree.Row) {
	ent := r.updates.Begin()
	line := record.Subtree{Ino: t.Ino}
	if t.Named {
		line = record.Subtree{Ino: t.Ino, State: record.Exported, Rank: t.Rank, Attempt: t.ExportedBound().Attempt, Named: true, Parent: t.Parent, Name: t.Name, Path: t.Path}
	}
	n := r.subtrees.Journal(&ent.Update, line)
	n.Acknowledged = true
	r.updates.Submit(ent)
	t.Wake()
}

// finishImport installs the directory: under its name if that is ours, else in links/.
func (r *Rank) finishImport(t *subtree.Row) {
	if !t.Named {
		r.cache.WhenComplete(r.cache.LinksDir(t.Ino), func() { r.install(t, r.cache.LinksDir(t.Ino), cache.StrayName(t.Ino)) })
		return
	}
	r.locator.Open(t.Parent, func(up *cache.Inode) {
		if up == nil || !up.IsDir() {
			r.damaged(fmt.Errorf("mds: directory %v, which has the name %q of %v, is nowhere", t.Parent, t.Name, t.Ino))
			return
		}
		up.Pin()
		r.locator.WhenNamed(up, t.Name, func(d *cache.Dir) {
			r.cache.Unpin(up)
			r.install(t, d, t.Name)
		})
	})
}

// install is the end of an import: one entry with the inode's home, its contents' header and the
// table's line. The flush of what that entry makes dirty writes the directory's object.
func (r *Rank) install(t *subtree.Row, at *cache.Dir, name string) {
	rec, hdr, err := decodeMoved(t.Ino, t.Dentry, t.Header)
	dn := r.cache.Dentry(at, name)
	if err == nil && (t.Named != dn.IsForeignDir() || t.Named && dn.Ino() != t.Ino || !t.Named && !dn.IsNull()) {
		err = fmt.Errorf("%v leads to %v", dn, dn.Ino())
	}
	if err != nil {
		r.damaged(fmt.Errorf("mds: import of %v: %w", t.Ino, err))
		return
	}
	if stub := r.cache.Inode(t.Ino); stub != nil {
		r.cache.Forget(stub) // a client that reconnected named it
	}
	in := r.cache.Add(rec.Inode.Cached())
	if !in.IsDir() {
		r.installFile(t, dn, in)
		return
	}
	in.Rec.DropRstat()
	ent := r.updates.Begin()
	line := record.Subtree{Ino: t.Ino, State: record.Imported, Rank: t.Rank, Attempt: t.Attempt, Parent: t.Parent, Name: t.Name, Path: t.Path}
	r.setPin(in, t.Pin)
	if t.Named {
		line = record.Subtree{Ino: t.Ino}
		r.settleUnder(dn, in)
	} else {
		in.Rec.Backs = []record.Backpointer{{Dir: t.Parent, Name: t.Name}}
		r.cache.Bind(dn, record.Primary, in)
		r.stats.Count(dn, +1)
		r.spread.grown = true // something below may be pinned to a rank that its giver did not have for long
	}
	d := r.cache.ImportDir(in, hdr)
	if d.FragOf() != nil {
		partReturns(d.FragOf(), d, in.Rec.Rstat())
		in.Rec.DropRstat()
		r.frags.Consider(d)
	}
	if !d.Complete() {
		r.awaitGuests()
	}
	r.stats.MarkDirty(d.Whole().Inode())
	ent.AddDentry(dn)
	ent.AddHeader(d)
	r.subtrees.Journal(&ent.Update, line)
	bounds := t.Bounds
	if t.Named && len(bounds) > 0 && bounds[0].Ino == t.Ino {
		bounds = bounds[1:] // what it was when it was given
	}
	r.takeBounds(ent, bounds)
	pos := r.updates.Submit(ent)
	r.tellBounds(bounds)
	r.cache.WhenIndexed(dn, func() { r.peers.Send(t.Rank, pos, &wire.ImportEnded{Ino: t.Ino, Attempt: t.Attempt}) })
	r.cache.Touch(in)
	if r.env.State == stateActive { // else when all clients have said what they have: reclaimLocks
		r.locks.Import(t.Ino, t.Attempt)
	}
	t.Wake()
}
