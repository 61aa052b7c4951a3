package dentry

import (
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

// Part is a fragment of a directory that another rank has (wire/frag.go). That rank knows it as a
// directory with a number of its own.
type Part struct {
	wire.Frag
	Rank wire.Rank
	Gone bool // it has moved or merged; its leases are still revoked under its number
}

// Parts are those that a directory has or had.
type Parts []Part

// Find returns the part with a number, or nil.
func (ps Parts) Find(ino wire.Ino) *Part {
	if i := slices.IndexFunc(ps, func(p Part) bool { return p.Ino == ino }); i >= 0 {
		return &ps[i]
	}
	return nil
}

// Lose marks parts as gone.
func (ps Parts) Lose(which func(*Part) bool) {
	for i := range ps {
		ps[i].Gone = ps[i].Gone || which(&ps[i])
	}
}

// Learn adds or updates a part. Those that it overlaps are gone.
func (ps *Parts) Learn(f wire.Frag, rank wire.Rank) {
	ps.Lose(func(p *Part) bool { return p.From < f.To && f.From < p.To })
	if p := ps.Find(f.Ino); p != nil {
		*p = Part{Frag: f, Rank: rank}
	} else {
		*ps = append(*ps, Part{Frag: f, Rank: rank})
	}
}

// LearnAll takes the complete list from the directory's rank.
func (ps *Parts) LearnAll(all []wire.PartAt) {
	index := make(map[wire.Ino]int, len(*ps))
	for i := range *ps {
		(*ps)[i].Gone, index[(*ps)[i].Ino] = true, i
	}
	for _, p := range all {
		switch i, known := index[p.Frag.Ino]; {
		case p.Rank < 0 || p.Rank >= wire.MaxRanks:
		case known:
			(*ps)[i] = Part{Frag: p.Frag, Rank: p.Rank}
		default:
			index[p.Frag.Ino], *ps = len(*ps), append(*ps, Part{Frag: p.Frag, Rank: p.Rank})
		}
	}
}

// Route returns the part that a request goes to, or nil for the directory itself.
func (ps Parts) Route(r *wire.Request) *Part {
	cookie := r.Cookie + 1
	switch {
	case len(ps) == 0:
		return nil
	case NamesEntry(r.Op) && r.Name != "." && r.Name != "..":
		cookie = wire.NameCookie(r.Name)
	case r.Op != wire.OpReaddir:
		return nil
	}
	for i := range ps {
		if !ps[i].Gone && ps[i].Has(cookie) {
			return &ps[i]
		}
	}
	return nil
}

// NamesEntry reports whether a request is about the entry Name of directory Ino.
func NamesEntry(op wire.Op) bool {
	switch op {
	case wire.OpLookup, wire.OpCreate, wire.OpMkdir, wire.OpMknod, wire.OpSymlink, wire.OpLink, wire.OpUnlink,
		wire.OpRmdir, wire.OpRename:
		return true
	}
	return false
}
