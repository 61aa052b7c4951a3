package rstat

import (
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/internal/base/owners"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/wire"
)

// maxRedirects is how many redirects a file's report follows before it waits for the next batch.
const maxRedirects = 4

// report carries a delta to the rank that has the dentry of a subtree root, or the first link of a
// file. It holds absolute values, so it can be repeated. The inode records them once that rank has
// journaled them.
type report struct {
	to        wire.Rank
	dir       *wire.Sums
	file      *wire.Charge
	since     uint64 // Seq of the file's oldest unacknowledged report
	redirects int
}

func (s *Tracker) send(ino wire.Ino, r *report) {
	s.reports[ino] = r
	if r.dir != nil {
		s.d.Peers.Send(r.to, s.d.Log.End(), r.dir)
	} else {
		s.d.Peers.Send(r.to, s.d.Log.End(), r.file)
	}
}

// Forget drops the report of an inode that is exported or removed.
func (s *Tracker) Forget(ino wire.Ino) {
	delete(s.reports, ino)
	delete(s.unconfirmed, ino)
	delete(s.editedRoots, ino)
}

// ReportAnew makes the next propagation of a subtree root send its sums even if they equal those that
// its inode records. After an import or a lost acknowledgement the dentry may count others, and sums
// can return to an earlier value: accounting is turned off again, or a snapshot is removed.
func (s *Tracker) ReportAnew(ino wire.Ino) {
	if row := s.d.Subtrees.Get(ino); row.Is(record.Imported) && !s.d.Subtrees.Apart(row) {
		s.unconfirmed[ino] = true
	}
}

// Rejoined is called before the row of a subtree root is removed. The caller marks it dirty again.
func (s *Tracker) Rejoined(in *cache.Inode) {
	if in.IsDir() && (s.reports[in.Ino()] != nil || s.d.Subtrees.Apart(s.d.Subtrees.Get(in.Ino()))) {
		in.RstatDirty = false
		s.Forget(in.Ino())
	}
	delete(s.unconfirmed, in.Ino())
	delete(s.editedRoots, in.Ino())
}

// Redirect repeats a subtree's report to the rank that has taken over its dentry.
func (s *Tracker) Redirect(row *subtree.Row) {
	if r := s.reports[row.Ino]; r != nil {
		r.to = row.Rank
		s.send(row.Ino, r)
	}
}

// PeerUp repeats the reports to a rank.
func (s *Tracker) PeerUp(rank wire.Rank) {
	for _, ino := range slices.Sorted(maps.Keys(s.reports)) {
		if r := s.reports[ino]; r.to == rank {
			s.send(ino, r)
		}
	}
	for _, e := range s.edits.running() {
		if e.report != nil && e.report.to == rank {
			s.reportEdit(e, rank, e.report.redirects)
		}
	}
}

// RanksStopped looks again for the links that stopped ranks had.
func (s *Tracker) RanksStopped() {
	for _, ino := range slices.Sorted(maps.Keys(s.reports)) {
		if r := s.reports[ino]; r.file != nil && s.d.Env.Stopped(r.to) {
			s.onFileAck(&wire.Charged{Charge: *r.file, Gone: true, At: wire.NoRank})
		}
	}
	for _, e := range s.edits.running() {
		if e.report != nil && s.d.Env.Stopped(e.report.to) {
			s.pause(e)
		}
	}
}

// Handle takes a message of another rank, and reports whether it is about statistics.
func (s *Tracker) Handle(from wire.Rank, msg wire.Message) bool {
	switch m := msg.(type) {
	case *wire.Sums:
		s.onDirReport(from, m)
	case *wire.SumsTaken:
		if r := s.reports[m.Sums.Ino]; r != nil && r.to == from && r.dir != nil && dirStat(r.dir) == dirStat(&m.Sums) {
			s.acknowledged(m.Sums.Ino, dirStat(r.dir))
		}
	case *wire.Charge:
		s.onFileReport(from, m)
	case *wire.Charged:
		if m.Charge.Edited {
			s.onEditAck(m)
		} else {
			s.onFileAck(m)
		}
	case *wire.SumsAsk:
		s.onQuery(query{from, m.Seq}, m)
	default:
		return false
	}
	return true
}

// query is the gather of a rank of level 1, which repeats it until it is answered.
type query struct {
	from wire.Rank
	seq  uint64
}

func (s *Tracker) onQuery(q query, m *wire.SumsAsk) {
	if s.queries[q] || len(s.tasks) >= maxTasks {
		return
	}
	s.queries[q] = true
	s.Report(q.from, m.Below, m.Left, false, func() {
		delete(s.queries, q)
		s.d.Peers.Send(q.from, 0, &wire.SumsSaid{Seq: q.seq})
	})
}

func dirStat(m *wire.Sums) record.Rstat {
	return record.Rstat{RBytes: m.Bytes, RFiles: m.Files, RSubdirs: m.Subdirs, RCtime: m.Ctime,
		RChange: m.Change, RXattrBytes: m.XattrBytes, RLinks: m.Links, Owners: owners.Table(m.Owners)}
}

func fileStat(m *wire.Charge) record.Rstat {
	return record.Rstat{RBytes: m.Bytes, RFiles: 1, RCtime: m.Ctime, RXattrBytes: m.XattrBytes, RLinks: m.Links,
		Owners: owners.Table(m.Owners)}
}

// reportDir leaves a subtree root dirty, but out of the queue, until the acknowledgement or Rejoined.
func (s *Tracker) reportDir(in *cache.Inode) {
	in.RstatDirty = true
	switch row, h := s.d.Subtrees.Get(in.Ino()), in.Dir().Outward(); {
	case !row.Is(record.Imported):
		s.d.Env.Errorf("%v is stored as %v, but no rank has its dentry", in, in.Primary())
	case s.reports[row.Ino] == nil && !s.d.Subtrees.Apart(row):
		m := &wire.Sums{Ino: row.Ino, Bytes: h.RBytes, Files: h.RFiles, Subdirs: h.RSubdirs, Ctime: h.RCtime,
			Change: h.RChange, XattrBytes: h.RXattrBytes, Links: h.RLinks, Owners: string(h.Owners),
			Edited: s.takeRootEdit(in)}
		delete(s.unconfirmed, row.Ino)
		s.send(row.Ino, &report{to: row.Rank, dir: m})
	}
}

func (s *Tracker) reportFile(in *cache.Inode, to wire.Rank, redirects int) {
	v, first := &in.Rec, in.Rec.Backs[0]
	m := &wire.Charge{Seq: s.d.Env.NewID(), Ino: v.Ino, Dir: first.Dir, Name: first.Name, Bytes: v.Size, Ctime: v.Ctime,
		XattrBytes: v.Charge().XattrBytes, Links: v.Charge().Links, Owners: string(v.Charge().Owners)}
	r := &report{to: to, file: m, since: m.Seq, redirects: redirects}
	if old := s.reports[v.Ino]; old != nil {
		r.since = old.since
	}
	s.send(v.Ino, r)
}

func (s *Tracker) onDirReport(from wire.Rank, m *wire.Sums) {
	switch row, again := s.d.Subtrees.Get(m.Ino), func() { s.onDirReport(from, m) }; {
	case s.txns.AfterLinking(m.Ino, again):
	case row.Is(record.Importing) && row.Rank == from: // it may stay there after all
		row.Wait(again)
	case !row.Is(record.Exported) || row.Rank != from || !row.Named:
		// The subtree has returned with its sums, or the dentry's next rank gets the report.
	case !s.d.Subtrees.WhenThawed(s.d.Cache, row, again):
		s.d.OpenName(row.Parent, row.Name, func(d *cache.Dir) {
			if d == nil {
				s.d.Env.Errorf("directory %v, which has the dentry %q of %v, is missing", row.Parent, row.Name, m.Ino)
			} else if dn := d.Lookup(row.Name); dn != nil && dn.IsForeignDir() && dn.Ino() == m.Ino {
				if dn.ForeignRstat() != dirStat(m) {
					old := dn.Counted()
					dn.SetForeignRstat(dirStat(m))
					s.replace(d, old, dn.Counted())
					s.MarkDirty(d.Whole().Inode())
					s.commit(dn)
				}
				if m.Edited {
					s.RootEdited(dn)
				}
				s.d.Peers.Send(from, s.d.Log.End(), &wire.SumsTaken{Sums: *m})
			}
		})
	}
}

func (s *Tracker) onFileReport(from wire.Rank, m *wire.Charge) {
	again := func() { s.onFileReport(from, m) }
	s.findLink(record.Backpointer{Dir: m.Dir, Name: m.Name}, func(d *cache.Dir, rank wire.Rank) {
		ack := &wire.Charged{Charge: *m, Gone: true, At: rank}
		switch {
		case d == nil:
			if row := s.d.Subtrees.ImportingFrag(m.Dir, true); row != nil { // its exporter may already point here
				row.Wait(again)
				return
			}
		case s.d.Subtrees.FrozenBy(d.Inode()) != nil:
			s.d.Subtrees.FrozenBy(d.Inode()).Wait(again)
			return
		case m.Edited:
			s.countEdit(d.Lookup(m.Name), m.Ino)
		case s.chargeForeign(d.Lookup(m.Name), from, m):
			ack.Gone, ack.WantOwners = false, d.Counts() && m.Owners == ""
		case s.txns.AfterLinking(m.Ino, again):
			return
		}
		s.d.Peers.Send(from, s.d.Log.End(), ack)
	})
}

// chargeForeign counts another rank's file at dn, if that is a link to it.
func (s *Tracker) chargeForeign(dn *cache.Dentry, rank wire.Rank, m *wire.Charge) bool {
	if dn == nil || dn.Kind() != record.Remote || dn.IsForeignDir() || dn.Ino() != m.Ino || dn.Inode() != nil {
		return false
	}
	if !dn.IsForeignFile() {
		dn.SetFileRank(rank) // it was exported
	}
	charge := record.Charge{Bytes: m.Bytes, XattrBytes: m.XattrBytes, Links: m.Links, Owners: owners.Table(m.Owners)}
	if c, d := dn.Charge(), dn.Dir(); c == nil || *c != charge || d.Header.RCtime.Before(m.Ctime) {
		rank = dn.FileRank()
		s.uncharge(dn, charge)
		dn.SetCharge(charge)
		dn.SetFileRank(rank)
		s.addCharge(dn, m.Ctime)
		s.commit(dn)
	}
	return true
}

func (s *Tracker) onFileAck(m *wire.Charged) {
	c := &m.Charge
	r, in := s.reports[c.Ino], s.linked(c.Ino)
	current := in != nil && !in.IsStray() && isFirstLink(in, record.Backpointer{Dir: c.Dir, Name: c.Name})
	switch {
	case r == nil || r.file == nil || *r.file != *c: // a newer report is on its way
	case current && m.WantOwners:
		s.ChargeOwners(in)
		s.reportFile(in, r.to, r.redirects)
	case in == nil || current && !m.Gone:
		s.acknowledged(c.Ino, fileStat(c))
	case current && m.At != wire.NoRank && m.At != s.d.Env.Rank && r.redirects < maxRedirects:
		s.reportFile(in, m.At, r.redirects+1)
	default: // the link is moving
		s.Forget(c.Ino)
		s.MarkIfStale(in)
	}
}

// linked returns an inode that is cached with its primary dentry, or nil.
func (s *Tracker) linked(ino wire.Ino) *cache.Inode {
	if in := s.d.Cache.Inode(ino); in != nil && !in.IsStub() && in.Primary() != nil {
		return in
	}
	return nil
}

func (s *Tracker) acknowledged(ino wire.Ino, counted record.Rstat) {
	delete(s.reports, ino)
	delete(s.unconfirmed, ino)
	in := s.linked(ino)
	if in == nil {
		s.load(ino)
		return
	}
	in.Rec.SetRstat(counted)
	s.commit(in.Primary())
	in.RstatDirty = in.RstatDirty && !in.IsDir()
	s.MarkIfStale(in)
	s.hurryRootEdit(ino)
}

func (s *Tracker) commit(dn *cache.Dentry) {
	e := s.d.Updates.BeginUnstamped()
	e.AddDentry(dn)
	s.pos = s.d.Updates.Submit(e)
}
