package migrate

import (
	"fmt"

	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/mds/internal/update"
	"github.com/capstan-fs/capstan/wire"
)

// onOffer journals an offer. The subtree is not served until the exporter has committed (XP4).
func (m *Migrator) onOffer(from wire.Rank, msg *wire.Export) {
	old, retry := m.Subtrees.Get(msg.Ino), func() { m.onOffer(from, msg) }
	switch {
	case old != nil && old.Rank == from && old.Attempt >= msg.Attempt && !old.Is(record.Exported):
		if old.Is(record.Importing) && old.Attempt == msg.Attempt { // repeated, not outdated
			m.accept(old)
		}
		return
	case old.Is(record.Exported) && !old.Named && old.Rank == from && !msg.Back:
		// The offer suggests that our export has arrived, but it may be from before a failover.
		m.send(from, m.Subtrees.Outcome(old))
		old.Wait(retry)
		return
	case msg.Back && (m.Transactions.AfterLinking(msg.Ino, retry) || m.Subtrees.WhenThawed(m.Cache, old, retry)):
		return
	}
	if links, name := m.Cache.LinksDir(msg.Ino), cache.StrayName(msg.Ino); len(msg.Header) == 0 && !links.Knows(name) {
		m.Cache.WhenKnown(links, name, retry) // the file may be here already
		return
	}
	if e := m.checkOffer(from, old, msg); e != errno.OK {
		m.send(from, &wire.Imported{Ino: msg.Ino, Attempt: msg.Attempt, Errno: uint32(e)})
		return
	}
	if m.FileLocks.AwaitClients(msg, retry) {
		return
	}
	m.FileLocks.Graph.TicketsAbove(msg.LockTicket) // a successor begins in a later epoch
	if err := m.Sessions.Absences.Import(msg); err != nil {
		m.Env.Errorf("mds.%d offers a subtree that cannot be read: %v", from, err)
		m.send(from, &wire.Imported{Ino: msg.Ino, Attempt: msg.Attempt, Errno: uint32(errno.EIO)})
		return
	}
	rec := record.Subtree{Ino: msg.Ino, State: record.Importing, Rank: from, Attempt: msg.Attempt,
		Named: msg.Back, Parent: msg.Parent, Name: msg.Name, Path: msg.Path,
		Pin: msg.Pin, Dentry: msg.Dentry, Header: msg.Header, Bounds: msg.Bounds}
	if msg.Back { // the exporter does not know if the dentry is in an imported fragment
		rec.Parent, rec.Name = old.Parent, old.Name
		rec.Bounds = append([]wire.Bound{old.ExportedBound()}, msg.Bounds...)
	}
	row := m.journalRow(rec)
	if old != nil {
		row.List = old.List
	}
	m.Hooks.Accept(row)
}

func (m *Migrator) accept(row *subtree.Row) {
	m.send(row.Rank, &wire.Imported{Ino: row.Ino, Attempt: row.Attempt})
}

func (m *Migrator) checkOffer(from wire.Rank, row *subtree.Row, msg *wire.Export) errno.Code {
	switch _, _, err := decodeRoot(msg.Ino, msg.Dentry, msg.Header); {
	case err != nil:
		m.Env.Errorf("mds.%d offers a directory that cannot be read: %v", from, err)
		return errno.EIO
	case msg.Back && m.sentAhead(row, from):
		row.Denied = true
		return errno.EBUSY
	case msg.Back && (row.Local() || row.Rank != from || !row.Named):
		return errno.ESTALE // its dentry is not here
	case msg.Back:
	case row != nil && (!row.Is(record.Importing) || row.Rank != from), m.Env.Retiring():
		return errno.EBUSY
	case m.Cache.Inode(msg.Ino) != nil || m.Cache.LinksDir(msg.Ino).Has(cache.StrayName(msg.Ino)):
		return errno.EBUSY // a repeated offer of a file, which keeps no row
	}
	return errno.OK
}

// sentAhead reports whether row is a fragment whose directory is following it, so that it must not
// return. A directory that is recalled for its removal does collect its fragments first.
func (m *Migrator) sentAhead(row *subtree.Row, to wire.Rank) bool {
	if !m.Subtrees.IsExportedFrag(row) {
		return false
	}
	x := m.exports[row.Parent]
	return x != nil && x.q.Alive() && x.To == to && x.q.Handler != giveBack{m}
}

// decodeRoot decodes the records of an offer. A file has no header.
func decodeRoot(ino wire.Ino, dentry, header []byte) (rec record.Dentry, h record.Header, err error) {
	isDir := len(header) > 0
	if rec, err = record.DecodeDentry(dentry); err == nil && isDir {
		h, err = record.DecodeHeader(header)
	}
	valid := rec.HasInode() && rec.Ino == ino && ino >= wire.FirstFreeIno
	if err == nil && (!valid || (rec.Inode.Mode&record.ModeType == record.ModeDir) != isDir) {
		err = fmt.Errorf("the record of %v is neither a directory's nor a file's", ino)
	}
	return rec, h, err
}

// onOutcome ends an import, or learns that another rank has the dentry of an imported subtree.
func (m *Migrator) onOutcome(from wire.Rank, msg *wire.ExportEnd) {
	if !msg.Won {
		m.FileLocks.AbortImport(msg.Ino, msg.Attempt)
	} else if m.Transactions.AfterCommit(msg.Attempt, func() { m.onOutcome(from, msg) }) {
		return // a rename has moved the dentry, and its commit has not arrived yet
	}
	row := m.Subtrees.Get(msg.Ino)
	switch current := row != nil && row.Rank == from && row.Attempt == msg.Attempt; {
	case msg.Won && row != nil && row.DentryMoved(msg):
		rec := row.Subtree
		rec.Rank, rec.Attempt = from, msg.Attempt
		m.Stats.Redirect(m.journalRow(rec))
		row.Wake()
		fallthrough
	case current && row.Is(record.Imported), !current && msg.Won: // it may have moved on since
		m.acknowledge(from, msg.Ino, msg.Attempt, m.Log.End)
	case !current || !row.Is(record.Importing) || row.Installing:
	case !msg.Won:
		m.abortImport(row)
	case row.Named:
		row.Installing = true
		m.OpenName(row.Parent, row.Name, func(d *cache.Dir) { m.install(row, d, row.Name) })
	default:
		row.Installing = true
		links, name := m.Cache.LinksDir(row.Ino), cache.StrayName(row.Ino)
		m.Cache.WhenKnown(links, name, func() { m.install(row, links, name) })
	}
}

// acknowledge lets the exporter forget a subtree, once the index leads to it.
func (m *Migrator) acknowledge(to wire.Rank, ino wire.Ino, attempt uint64, after func() journal.Pos) {
	send := func() { m.Peers.Send(to, after(), &wire.ImportEnded{Ino: ino, Attempt: attempt}) }
	if in := m.Cache.Inode(ino); in != nil && in.Primary() != nil {
		m.Cache.WhenIndexed(in.Primary(), send)
	} else {
		send()
	}
}

func (m *Migrator) abortImport(row *subtree.Row) {
	rec := record.Subtree{Ino: row.Ino}
	if row.Named {
		rec = boundRow(wire.Bound{Ino: row.Ino, Rank: row.Rank, Attempt: row.ExportedBound().Attempt,
			Parent: row.Parent, Name: row.Name, Path: row.Path})
	}
	m.journalRow(rec).Acknowledged = true
	row.Wake()
}

// install links the root into a dirfrag and updates the table, in one entry.
func (m *Migrator) install(row *subtree.Row, into *cache.Dir, name string) {
	if into == nil {
		m.Env.Fail(fmt.Errorf("mds: import of %v: the directory of %v/%q is missing", row.Ino, row.Parent, name))
		return
	}
	rec, header, err := decodeRoot(row.Ino, row.Dentry, row.Header)
	dn := m.Cache.Dentry(into, name)
	if err == nil && (row.Named && (!dn.IsForeignDir() || dn.Ino() != row.Ino) || !row.Named && !dn.IsNull()) {
		err = fmt.Errorf("%v links to %v", dn, dn.Ino())
	}
	if err != nil {
		m.Env.Fail(fmt.Errorf("mds: import of %v: %w", row.Ino, err))
		return
	}
	if stub := m.Cache.Inode(row.Ino); stub != nil {
		m.Cache.Forget(stub) // a reconnecting client named it
	}
	in := m.Cache.Add(rec.Inode.Cached())
	in.Rec.DropRstat() // it is reported anew
	ent, next, bounds := m.Updates.Begin(), record.Subtree{Ino: row.Ino}, row.Bounds
	switch {
	case row.Named:
		if len(bounds) > 0 && bounds[0].Ino == row.Ino {
			bounds = bounds[1:] // see Row.ExportedBound
		}
	case in.IsDir():
		in.Rec.Backs = []record.Backpointer{{Dir: row.Parent, Name: row.Name}}
		next = record.Subtree{Ino: row.Ino, State: record.Imported, Rank: row.Rank, Attempt: row.Attempt,
			Parent: row.Parent, Name: row.Name, Path: row.Path}
	default:
		in.Rec.JournalWhole()
	}
	m.Stats.Returning(dn, header.Rstat)
	m.makePrimary(ent, dn, in)
	if in.IsDir() {
		m.installDir(ent, in, header, row)
	} else {
		m.Stats.MarkDirty(in)
	}
	if !in.IsDir() || !in.Dir().Complete() {
		m.Host.HoldPurges(in)
	}
	m.Subtrees.Journal(&ent.Update, next)
	m.Stats.ReportAnew(row.Ino)
	pos := m.submitWithBounds(ent, bounds)
	m.acknowledge(row.Rank, row.Ino, row.Attempt, func() journal.Pos { return pos })
	m.Cache.Touch(in)
	if m.Env.Active() { // else recovery does, once all clients have reconnected
		m.FileLocks.Import(row.Ino, row.Attempt)
	}
	row.Wake()
}

func (m *Migrator) installDir(ent *update.Entry, in *cache.Inode, h record.Header, row *subtree.Row) {
	in.Rec.SetExportPin(row.Pin)
	m.Host.Imported(in, !row.Named)
	d := m.Cache.ImportDir(in, h)
	if d.FragOf() != nil {
		addFrag(d.FragOf(), d, in.Rec.Rstat())
		m.Frags.Consider(d)
	}
	m.Stats.MarkDirty(d.Whole().Inode())
	ent.AddHeader(d)
}

// makePrimary embeds in into a dentry that is null, or is its remote dentry.
func (m *Migrator) makePrimary(ent *update.Entry, dn *cache.Dentry, in *cache.Inode) {
	if !dn.IsNull() {
		in.Rec.SetRstat(dn.ForeignRstat())
		in.Rec.Backs = nil
		m.Names.Unbind(ent, dn)
	}
	m.Names.Bind(ent, dn, record.Primary, in)
}
