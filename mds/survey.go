package mds

import (
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

// survey finds out what q, a pact, changes where, as far as this rank can tell without locks, and divides it.
func (r *Rank) survey(q *request.Request, p *pact) errno.Code {
	if q.Verb() == "cede" {
		return r.surveyCede(q, p)
	}
	d, e := q.Dir(q.Ino)
	if e != ok {
		return e
	}
	dn, e := q.Lookup(d, q.Name)
	if e != ok {
		return e
	}
	from, e := r.leadOf(q, p, dn)
	if e != ok {
		return e
	}
	p.verdict, p.same = ok, false
	w := &draft{r: r, p: p, at: map[wire.Rank]*wire.Prepare{}}
	w.id = r.env.NewID()
	a := spot{wire.NameAt{Dir: q.Ino, Name: q.Name, At: r.cfg.Rank}, r.subtrees.KnownIno(d)}
	switch q.Op {
	case wire.OpUnlink:
		w.verdict(from.Ino == 0, eNOENT)
		w.verdict(rebound(q, from.Ino, 0), eAGAIN)
		w.verdict(from.Type == record.ModeDir, eISDIR)
		w.name(a, from, wire.Lead{})
		w.inode(from, a, spot{})
	case wire.OpLink:
		to := wire.Lead{Ino: q.Other, At: r.cfg.Rank}
		if at, known := p.at[q.Other]; known {
			to.At = at
		}
		w.verdict(from.Ino != 0, eEXIST)
		w.name(a, from, to)
		w.inode(to, spot{}, a)
	case wire.OpRename:
		if e := r.surveyRename(q, w, a, from); e != ok {
			return e
		}
	}
	w.divide(q)
	return ok
}

func (r *Rank) surveyRename(q *request.Request, w *draft, a spot, from wire.Lead) errno.Code {
	b, to, e := r.newName(q, w.p)
	if e != ok {
		return e
	}
	exchange := q.RenameFlags&wire.RenameExchange != 0
	dir, old := from.Type == record.ModeDir, to.Type == record.ModeDir
	w.verdict(from.Ino == 0 || exchange && to.Ino == 0, eNOENT)
	w.verdict(q.RenameFlags&wire.RenameNoReplace != 0 && to.Ino != 0, eEXIST)
	w.verdict(rebound(q, from.Ino, to.Ino), eAGAIN)
	w.p.same = from.Ino == to.Ino
	if w.p.verdict == ok && !w.p.same && a.known != b.known {
		if dir {
			e = r.way(q, w, b.NameAt, from.Ino)
		}
		if e == ok && exchange && old {
			e = r.way(q, w, a.NameAt, to.Ino)
		}
		if e != ok {
			return e
		}
	}
	w.verdict(!exchange && to.Ino != 0 && dir && !old, eNOTDIR)
	w.verdict(!exchange && to.Ino != 0 && !dir && old, eISDIR)
	if exchange {
		w.name(a, from, to)
		w.inode(to, b, a)
	} else {
		w.name(a, from, wire.Lead{})
		w.inode(to, b, spot{})
	}
	w.name(b, to, from)
	w.inode(from, a, b)
	return ok
}

// newName is the name that a rename is to, and what it leads to: at another rank, as that has told.
func (r *Rank) newName(q *request.Request, p *pact) (b spot, to wire.Lead, e errno.Code) {
	b = spot{wire.NameAt{Dir: q.NewDir, Name: q.NewName, At: r.cfg.Rank}, q.NewDir}
	at, known := p.at[q.NewDir]
	if p.part.Ino == 0 && p.tries == 0 {
		p.part = r.replicas.FragTrees.Lookup(q.NewDir, q.NewName)
	}
	if p.part.Ino != 0 {
		b.Dir, at, known = p.part.Ino, p.part.At, true
	}
	if known && at != r.cfg.Rank {
		b.At = at
		switch {
		case len(q.NewName) > wire.MaxName:
			e = eNAMETOOLONG
		case !wire.ValidName(q.NewName):
			e = eINVAL
		}
		to = p.dst
		if at, known := p.at[to.Ino]; known {
			to.At = at // it has moved since
		}
		return b, to, e
	}
	d, e := q.Dir(b.Dir)
	switch {
	case e == ok, e == parked:
	case p.part.Ino != 0: // it went on: who has the directory knows where to
		return b, to, r.beginAgain(q, p, true)
	case e == eXDEV && q.Remote.Rank != r.cfg.Rank:
		p.at[q.NewDir] = q.Remote.Rank
		return r.newName(q, p)
	}
	if e != ok {
		return b, to, e
	}
	dn, e := q.Lookup(d, q.NewName)
	switch e {
	case ok:
		to, e = r.leadOf(q, p, dn)
	case eSTALE:
		if p.part.Ino != 0 {
			return b, to, r.beginAgain(q, p, true)
		}
	case redirected:
		p.part = wire.Lead{Ino: q.Remote.Frag.Ino, Type: record.ModeDir, At: q.Remote.Rank}
		q.Remote.Frag = nil
		return r.newName(q, p)
	}
	return b, to, e
}

// leadOf is what a name of ours leads to.
func (r *Rank) leadOf(q *request.Request, p *pact, dn *cache.Dentry) (wire.Lead, errno.Code) {
	if dn.IsForeignDir() {
		if _, e := q.SubtreeOf(dn); e != ok {
			return wire.Lead{}, e
		}
	}
	l, _ := r.leadNow(dn)
	if at, known := p.at[l.Ino]; known && dn.IsForeignFile() {
		l.At = at // what the record says is old
	}
	return l, ok
}

// spot is a name as its rank knows it. The directory there may be a fragment of the one that users know (fragfar.go), by
// which inodes note their names.
type spot struct {
	wire.NameAt
	known wire.Ino
}

func (s spot) back() wire.NameAt {
	s.Dir = s.known
	return s.NameAt
}

// draft is a pact while it is being put down.
type draft struct {
	r  *Rank
	p  *pact
	id uint64
	at map[wire.Rank]*wire.Prepare
}

func (w *draft) verdict(is bool, e errno.Code) {
	if is && w.p.verdict == ok {
		w.p.verdict = e
	}
}

func (w *draft) of(n wire.Rank) *wire.Prepare {
	m := w.at[n]
	if m == nil {
		m = &wire.Prepare{ID: w.id}
		w.at[n] = m
	}
	return m
}

func (w *draft) name(n spot, was, now wire.Lead) {
	m := w.of(n.At)
	m.Names = append(m.Names, wire.NameChange{Name: n.NameAt, Was: was, Now: now})
}

func (w *draft) inode(l wire.Lead, lost, got spot) {
	if l.Ino != 0 {
		m := w.of(l.At)
		m.Inodes = append(m.Inodes, wire.InodeChange{Ino: l.Ino, Lost: lost.back(), Got: got.back()})
	}
}

// divide gives each rank its part. What will be refused holds the names that say so, and changes nothing.
func (w *draft) divide(q *request.Request) {
	r, p := w.r, w.p
	w.verdict(p.refused != ok, p.refused)
	p.id = w.id
	p.own = part{id: w.id, now: r.env.Wall}
	for n := range wire.Rank(wire.MaxRanks) {
		m := w.at[n]
		if m == nil {
			continue
		}
		if p.verdict != ok || p.same {
			m.Inodes, m.Ascents = nil, nil
			for i := range m.Names {
				m.Names[i].Now = m.Names[i].Was
			}
		}
		if n == r.cfg.Rank {
			p.own.take(m)
			continue
		}
		if len(m.Names)+len(m.Inodes)+len(m.Ascents) == 0 {
			continue
		}
		m.Op, m.Host, m.Client, m.Now = q.Op, q.Session.Mount(), q.Session.ID(), r.env.Wall
		p.others.Add(n, m)
	}
}

// take makes p the part that a Prepare speaks of.
func (p *part) take(m *wire.Prepare) {
	for _, n := range m.Names {
		p.names = append(p.names, partName{NameChange: n})
	}
	for _, x := range m.Inodes {
		p.inodes = append(p.inodes, partInode{InodeChange: x})
	}
	p.ascents = slices.Clone(m.Ascents)
}
