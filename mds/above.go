package mds

import (
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/wire"
)

// The way up. Above a directory there are ours, as far as its subtree reaches, then those of other ranks, of which we have
// replicas (replica.go), and perhaps ours again.

// rung is one directory on it. The zero rung is above the root.
type rung struct {
	in *cache.Inode // ours …
	c  *replica     // … or another rank's
}

func (x rung) ino() wire.Ino {
	switch {
	case x.in != nil:
		return x.in.Ino()
	case x.c != nil:
		return x.c.ino
	}
	return 0
}

// rule is a rule for directories below; nil: none.
func (x rung) rule(name string) []byte {
	if x.c != nil {
		return x.c.rule(name)
	}
	if v, has := x.in.Rec.Xattr(name); has {
		return v
	}
	return nil
}

func (x rung) pinned() bool {
	return x.in != nil && x.in.Rec.ExportPin() != 0 || x.c != nil && x.c.v.Pin != 0
}

// rungAt is directory ino. Not known: its replica is not here, or about to change.
func (r *Rank) rungAt(ino wire.Ino) (x rung, known bool) {
	if ino == 0 {
		return x, true
	}
	if r.hasDir(ino) {
		return rung{in: r.cache.Inode(ino)}, true
	}
	if c := r.replicas[ino]; c != nil && c.readable() {
		return rung{c: c}, true
	}
	return x, false
}

// hasDir reports whether directory ino is ours, and in the cache. It is when another rank has a replica of it.
func (r *Rank) hasDir(ino wire.Ino) bool {
	in := r.cache.Inode(ino)
	return in != nil && !in.IsStub() && r.subtrees.Get(ino).Local()
}

// above is the next rung up.
func (r *Rank) above(x rung) (up rung, known bool) {
	if x.c != nil {
		return r.rungAt(x.c.v.Up)
	}
	if m := r.subtrees.Get(x.in.Ino()); m != nil && m.State == record.Imported {
		return r.rungAt(m.Parent)
	}
	switch in := x.in.Parent(); {
	case x.in == r.root || in == nil || in.IsSystem(): // the root, or removed
		return up, true
	case in.IsStub():
		return up, false
	default:
		return rung{in: in}, true
	}
}

// liesIn reports whether directory ino, of another rank, is top or below it.
func (r *Rank) liesIn(ino, top wire.Ino) (yes, known bool) {
	x, known := r.rungAt(ino)
	for n := 0; known && x != (rung{}) && n < maxAscents; n++ {
		if x.ino() == top {
			return true, true
		}
		x, known = r.above(x)
	}
	return false, known
}

// pathOf is where in is, for people, as far as we know. What is known of two ranks may be of different moments, and lead in a circle: so a path
// is followed over so many directories of others only (maxAscents).
func (r *Rank) pathOf(in *cache.Inode) string { return r.pathFrom(in, maxAscents) }

func (r *Rank) pathFrom(in *cache.Inode, left int) string {
	var names []string
	for at := in; at != nil && at.Ino() != wire.RootIno; at = at.Parent() {
		if t := r.subtrees.Get(at.Ino()); t != nil && t.State == record.Imported {
			names = append(names, strings.TrimPrefix(r.lineFrom(t, left), "/"))
			break
		}
		if at.Primary() == nil {
			names = append(names, "…")
			break
		}
		if !at.Primary().IsFrag() { // people know the directory
			names = append(names, at.Primary().Name())
		}
	}
	slices.Reverse(names)
	return "/" + strings.Join(names, "/")
}

func (r *Rank) pathOfRung(x rung) string {
	switch {
	case x.in != nil:
		return r.pathOf(x.in)
	case x.c.v.Up == 0:
		return "/"
	}
	return r.pathUnder(x.c.v.Up, x.c.v.Name, "…/"+x.c.v.Name, maxAscents)
}

// pathOfLine is where a directory is that has come from another rank.
func (r *Rank) pathOfLine(t *subtree.Row) string { return r.lineFrom(t, maxAscents) }

func (r *Rank) lineFrom(t *subtree.Row, left int) string {
	if t.ImportedFrag() { // people know the directory
		return r.pathUnder(t.Parent, "", t.Path, left)
	}
	return r.pathUnder(t.Parent, t.Name, t.Path, left)
}

// pathUnder is the path of a name in directory up, by what is known of those above; else it is was.
func (r *Rank) pathUnder(up wire.Ino, name, was string, left int) string {
	names := []string{name}
	for ; up != wire.RootIno; left-- {
		if left <= 0 {
			return was
		}
		if in := r.cache.Inode(up); r.hasDir(up) && (in.Primary() != nil || r.subtrees.Get(up) != nil) {
			names = append(names, strings.TrimPrefix(r.pathFrom(in, left-1), "/"))
			break
		}
		c := r.replicas[up]
		if c == nil || c.v.Up == 0 {
			return was
		}
		names = append(names, c.v.Name)
		up = c.v.Up
	}
	slices.Reverse(names)
	return "/" + strings.TrimSuffix(strings.Join(names, "/"), "/")
}
