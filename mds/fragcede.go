package mds

import (
	"fmt"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/replica"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/wire"
)

// A part of another rank's directory that grows is divided where it is, and cannot go home so: a fragment has none itself. With few
// names it is made whole for that (fraghome.go). Else its own fragments become parts beside it, the last one first, so that what is left has
// one range still; each goes home by itself then:
//
//	rank X   /big "/80000" is K's                      "/80000" is K's, "/e0000" is K's
//	rank K   "/80000" has "/80000" … "/c0000" "/e0000"      "/80000" has "/80000" … "/c0000"
//
// That is a rename from one rank's directory to another one's (pact.go), of a name that users do not know.

// cede has the fragments of part ino become parts beside it, in steps to come.
func (r *Rank) cede(ino wire.Ino) {
	for _, q := range r.requests.Internals() {
		if q.Verb() == "cede" && q.Ino == ino {
			return
		}
	}
	r.internal("cede", ino).Requeue()
}

var opCede = opDesc{
	name: "cede",
	plan: func(r *Rank, q *request.Request) errno.Code { return r.together(q, 0) },
}

// surveyCede puts down the next one; eINVAL: there is none.
func (r *Rank) surveyCede(q *request.Request, p *pact) errno.Code {
	in, e := q.Inode(q.Ino)
	if e != ok {
		return e
	}
	t := r.subtrees.FragRow(in)
	if t == nil || r.subtrees.Apart(t) {
		return eSTALE
	}
	d, e := r.resting(q, in)
	if e != ok {
		return e
	}
	if len(d.Frags()) < 2 {
		t.MustDetach, t.MustMerge = false, true
		r.frags.Consider(d)
		return eINVAL
	}
	f := d.Frags()[len(d.Frags())-1]
	p.verdict, p.same = ok, false
	w := &draft{r: r, p: p, at: map[wire.Rank]*wire.Prepare{}}
	w.id = r.env.NewID()
	from := spot{wire.NameAt{Dir: q.Ino, Name: f.Name(), At: r.cfg.Rank}, t.Parent}
	to := spot{wire.NameAt{Dir: t.Parent, Name: f.Name(), At: t.Rank}, t.Parent}
	it := wire.Lead{Ino: f.Ino(), Type: record.ModeDir, At: r.cfg.Rank}
	w.name(from, it, wire.Lead{})
	w.inode(it, from, to)
	w.name(to, wire.Lead{}, it)
	w.divide(q)
	for _, m := range w.at {
		m.Op, m.Host = wire.OpRename, fmt.Sprintf("mds.%d", r.cfg.Rank) // for people
	}
	return ok
}

// planFragName looks up the place of a fragment, for a part of such a pact. had: it is here, and those who are about to change names in it
// do so under the locks of what it is in.
func (r *Rank) planFragName(q *request.Request, up *cache.Inode, name string, had bool) (*cache.Dentry, errno.Code) {
	d, e := q.Fetch(up)
	if e != ok {
		return nil, e
	}
	if had {
		q.XLockAll(up)
	}
	return q.PinDentry(r.cache.Dentry(d, name)), ok
}

// ceded makes a fragment, which has let go of its place already, a part by itself; what it was in ends where it begins.
func (r *Rank) ceded(ent *entry, in *cache.Inode, name string) {
	from := in.Dir().FragOf()
	replica.Inherit(in, from.Inode())
	subtree.SetFragEnd(in, subtree.FragEnd(from.Inode()))
	n, _ := cache.FragNumber(name)
	subtree.SetFragEnd(from.Inode(), n<<cache.FragShift)
	r.linesFollow(ent, from.Inode(), n<<cache.FragShift, in)
	from.Header.Sub(partLeaves(from, in.Dir()))
	from.Header.Frags = uint32(len(from.Frags()))
	h := &in.Dir().Header
	h.Of, h.Mtime, h.Ctime = 0, from.Header.Mtime, from.Header.Ctime
	r.stats.MarkDirty(from.Inode())
	ent.AddInode(from.Inode())
	ent.AddHeader(from)
}
