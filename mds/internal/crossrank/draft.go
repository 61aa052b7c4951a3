package crossrank

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/namespace"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

// draft collects each rank's part of an attempt.
type draft struct {
	*transaction
	parts map[wire.Rank]*wire.Prepare
}

// link is a name at its rank. Dir may be a fragment there, but backpointers name the whole directory.
type link struct {
	wire.NameAt
	whole wire.Ino
}

func (l link) backpointer() wire.NameAt { return wire.NameAt{Dir: l.whole, Name: l.Name, At: l.At} }

// draft begins an attempt with what this rank can tell without locks.
func (t *transaction) draft() errno.Code {
	q, d := t.q, draft{t, map[wire.Rank]*wire.Prepare{}}
	t.attempt = attempt{}
	if q.IsInternal() {
		return d.detach()
	}
	dn, e := q.Dentry(q.Ino, q.Name)
	if e != errno.OK {
		return e
	}
	was, e := t.targetOf(dn)
	if e != errno.OK {
		return e
	}
	name := link{wire.NameAt{Dir: q.Ino, Name: q.Name, At: t.Env.Rank}, t.Subtrees.KnownIno(dn.Parent())}
	switch q.Op {
	case wire.OpUnlink:
		d.failIf(was.Ino == 0, errno.ENOENT)
		d.failIf(namespace.Rebound(q, was.Ino, 0), errno.EAGAIN)
		d.failIf(was.Type == record.ModeDir, errno.EISDIR)
		d.name(name, was, wire.Lead{})
		d.inode(was, name, link{})
		if was.Ino != 0 {
			d.at(was.At).Inodes[0].Unused = q.Condition()
		}
	case wire.OpRmdir:
		d.failIf(was.Ino == 0, errno.ENOENT)
		d.failIf(namespace.Rebound(q, was.Ino, 0), errno.EAGAIN)
		d.failIf(was.Type != record.ModeDir, errno.ENOTDIR)
		d.name(name, was, wire.Lead{})
		d.inode(was, name, link{})
	case wire.OpLink:
		target := t.located(wire.Lead{Ino: q.Other, At: t.Env.Rank})
		d.failIf(was.Ino != 0, errno.EEXIST)
		d.name(name, was, target)
		d.inode(target, link{}, name)
	case wire.OpRename:
		if e := d.rename(name, was); e != errno.OK {
			return e
		}
	}
	return d.finish(q.Op, q.Session.Mount())
}

// detach drafts the last fragment, so that the others still form one range.
func (d draft) detach() errno.Code {
	in, e := d.q.Inode(d.q.Ino)
	if e != errno.OK {
		return e
	}
	row := d.Subtrees.FragRow(in)
	if row == nil || d.Subtrees.Apart(row) {
		return errno.ESTALE
	}
	dir, e := d.Migrator.StableFrag(d.q, in)
	if e != errno.OK {
		return e
	}
	if len(dir.Frags()) < 2 { // the work is done
		row.MustDetach, row.MustMerge = false, true
		d.Frags.Consider(dir)
		return errno.EINVAL
	}
	dn := dir.Frags()[len(dir.Frags())-1]
	src := link{wire.NameAt{Dir: row.Ino, Name: dn.Name(), At: d.Env.Rank}, row.Parent}
	dst := link{wire.NameAt{Dir: row.Parent, Name: dn.Name(), At: row.Rank}, row.Parent}
	frag := wire.Lead{Ino: dn.Ino(), Type: record.ModeDir, At: d.Env.Rank}
	d.name(src, frag, wire.Lead{})
	d.name(dst, wire.Lead{}, frag)
	d.inode(frag, src, dst)
	return d.finish(wire.OpRename, fmt.Sprintf("mds.%d", d.Env.Rank))
}

func (d draft) rename(src link, moved wire.Lead) errno.Code {
	dst, old, e := d.destination()
	if e != errno.OK {
		return e
	}
	exchange := d.q.RenameFlags&wire.RenameExchange != 0
	movedDir, oldDir := moved.Type == record.ModeDir, old.Type == record.ModeDir
	d.failIf(moved.Ino == 0 || exchange && old.Ino == 0, errno.ENOENT)
	d.failIf(d.q.RenameFlags&wire.RenameNoReplace != 0 && old.Ino != 0, errno.EEXIST)
	d.failIf(namespace.Rebound(d.q, moved.Ino, old.Ino), errno.EAGAIN)
	if d.noop = moved.Ino == old.Ino; d.verdict == errno.OK && !d.noop && src.whole != dst.whole {
		if movedDir {
			e = d.notBelow(dst, moved.Ino)
		}
		if e == errno.OK && exchange && oldDir {
			e = d.notBelow(src, old.Ino)
		}
		if e != errno.OK {
			return e
		}
	}
	if exchange {
		d.name(src, moved, old)
		d.inode(old, dst, src)
	} else {
		d.failIf(old.Ino != 0 && movedDir && !oldDir, errno.ENOTDIR)
		d.failIf(old.Ino != 0 && !movedDir && oldDir, errno.EISDIR)
		d.name(src, moved, wire.Lead{})
		d.inode(old, dst, link{})
		d.replaced = old.Ino
	}
	d.name(dst, old, moved)
	d.inode(moved, src, dst)
	return errno.OK
}

// notBelow keeps dir from moving below itself. The transaction locks every dentry from its new name
// up to the root, so of two renames that would form a cycle, each needs one that the other moves.
func (d draft) notBelow(name link, dir wire.Ino) errno.Code {
	path, met, e := d.Ancestry.Trace(d.q, name.At, name.Dir, dir)
	reported := len(path) > 0 || name.Dir == d.dstFrag.Ino // by a rank, and perhaps outdated
	switch {
	case e == errno.Parked || e == errno.EXDEV:
		return e
	case e == errno.EAGAIN || e != errno.OK && reported:
		return d.retryLater()
	}
	d.failIf(e != errno.OK, e)
	d.failIf(met, errno.EINVAL)
	for _, segment := range path {
		m := d.at(segment.Rank)
		m.Ascents = append(m.Ascents, segment.Ascent)
	}
	return errno.OK
}

// destination returns the new name of a rename and what it links to, as far as its rank has said.
func (t *transaction) destination() (dst link, old wire.Lead, e errno.Code) {
	q := t.q
	if t.dstFrag.Ino == 0 && t.tries == 0 {
		t.dstFrag = t.Replicas.FragTrees.Lookup(q.NewDir, q.NewName)
	}
	dir := t.dstFrag
	if dir.Ino == 0 {
		dir = t.located(wire.Lead{Ino: q.NewDir, At: t.Env.Rank})
	}
	dst = link{wire.NameAt{Dir: dir.Ino, Name: q.NewName, At: dir.At}, q.NewDir}
	if dir.At != t.Env.Rank {
		return dst, t.located(t.dst), request.CheckName(q.NewName)
	}
	dn, e := q.Dentry(dir.Ino, q.NewName)
	switch {
	case e == errno.OK:
		old, e = t.targetOf(dn)
	case e == errno.Redirected && q.Remote.Frag != nil:
		t.dstFrag = wire.Lead{Ino: q.Remote.Frag.Ino, Type: record.ModeDir, At: q.Remote.Rank}
		return t.destination()
	case t.dstFrag.Ino != 0 && (e == errno.ESTALE || e == errno.EXDEV || e == errno.Redirected):
		e = t.retryLater() // the fragment has moved on
	case e == errno.EXDEV && q.Remote.Rank != t.Env.Rank:
		t.ranks[q.NewDir] = q.Remote.Rank
		return t.destination()
	}
	return dst, old, e
}

// located corrects the rank of an inode by what earlier attempts have found.
func (t *transaction) located(l wire.Lead) wire.Lead {
	if rank, known := t.ranks[l.Ino]; known {
		l.At = rank
	}
	return l
}

func (t *transaction) targetOf(dn *cache.Dentry) (target wire.Lead, e errno.Code) {
	target, _ = t.target(dn)
	if dn.IsForeignDir() {
		_, e = t.q.SubtreeOf(dn)
	} else if dn.IsForeignFile() {
		target = t.located(target)
	}
	return target, e
}

func (d draft) failIf(failed bool, e errno.Code) {
	if failed && d.verdict == errno.OK {
		d.verdict = e
	}
}

func (d draft) at(rank wire.Rank) *wire.Prepare {
	if d.parts[rank] == nil {
		d.parts[rank] = &wire.Prepare{Fence: d.q.Fence()}
	}
	return d.parts[rank]
}

func (d draft) name(l link, was, now wire.Lead) {
	m := d.at(l.At)
	m.Names = append(m.Names, wire.NameChange{Name: l.NameAt, Was: was, Now: now})
}

func (d draft) inode(in wire.Lead, lost, got link) {
	if in.Ino != 0 {
		m := d.at(in.At)
		change := wire.InodeChange{Ino: in.Ino, Lost: lost.backpointer(), Got: got.backpointer()}
		if change.Got.None() {
			change.Contents = namespace.ExpectedContents(d.q)
		}
		m.Inodes = append(m.Inodes, change)
	}
}

// finish gives each rank its part. An attempt that will fail only locks the names.
func (d draft) finish(op wire.Op, host string) errno.Code {
	d.id, d.verdict = d.Env.NewID(), cmp.Or(d.verdict, d.refused)
	for _, rank := range slices.Sorted(maps.Keys(d.parts)) {
		m := d.parts[rank]
		m.ID, m.Op, m.Host, m.Client, m.Now = d.id, op, host, d.q.Session.ID(), d.Env.Wall
		if d.verdict != errno.OK || d.noop {
			m.Inodes, m.Ascents = nil, nil
			for i := range m.Names {
				m.Names[i].Now = m.Names[i].Was
			}
		}
		if rank == d.Env.Rank {
			m.First = d.ballot.First(rank)
			d.local = d.newPart(m)
		} else if len(m.Names)+len(m.Inodes)+len(m.Ascents) > 0 {
			d.ballot.Add(rank, m)
			d.others = append(d.others, rank)
		}
	}
	return errno.OK
}
