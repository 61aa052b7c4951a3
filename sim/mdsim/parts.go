package mdsim

import (
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

// part is what another rank has of a directory (client/internal/dentry).
type part struct {
	wire.Frag
	at wire.Rank
}

// directory is the inode that a number is about: a directory when it is that of a part.
func (c *client) directory(ino wire.Ino) *node {
	if in := c.nodes[ino]; in != nil {
		return in
	}
	return c.nodes[c.parts[ino]]
}

func (c *client) learnPart(dir *node, f *wire.Frag, at wire.Rank) {
	d := dir.dirState()
	d.parts = slices.DeleteFunc(d.parts, func(p part) bool { return p.Ino == f.Ino || p.From < f.To && f.From < p.To })
	d.parts = append(d.parts, part{*f, at})
	c.parts[f.Ino] = dir.ino
	c.w.res.Parts++
}

// learnParts notes all that other ranks have, as who has the directory tells it.
func (c *client) learnParts(dir *node, told []wire.PartAt) {
	dir.losePart(func(part) bool { return true })
	for _, t := range told {
		c.learnPart(dir, &t.Frag, t.Rank)
	}
}

func (in *node) losePart(gone func(p part) bool) {
	if in.dir != nil {
		in.dir.parts = slices.DeleteFunc(in.dir.parts, gone)
	}
}

func (in *node) partsAt(s *session) bool {
	return in.dir != nil && slices.ContainsFunc(in.dir.parts, func(p part) bool { return p.at == s.num })
}

func (in *node) dropLeases() {
	if in.dir != nil {
		for _, e := range in.dir.names {
			e.lease = 0
		}
	}
}

// address puts the number of a part into a request for names that another rank has.
func (c *client) address(s *session, r *wire.Request) *session {
	in := c.nodes[r.Ino]
	if in == nil || in.dir == nil {
		return s
	}
	var cookie uint64
	switch r.Op {
	case wire.OpLookup, wire.OpCreate, wire.OpMkdir, wire.OpLink, wire.OpUnlink, wire.OpRmdir, wire.OpRename:
		cookie = wire.NameCookie(r.Name)
	case wire.OpReaddir:
		cookie = r.Cookie + 1
	default:
		return s
	}
	for _, p := range in.dir.parts {
		if p.Has(cookie) {
			r.Ino, r.PartEnd = p.Ino, p.To
			return c.sessionWith(p.at)
		}
	}
	return s
}

// partGone: a part is not where it was, so the rank of the directory is asked again.
func (c *client) partGone(cl *call) {
	in := c.directory(cl.req.Ino)
	in.losePart(func(p part) bool { return p.Ino == cl.req.Ino })
	c.startOn(in.at, cl)
}

// list shows a directory, by the cache if that may. What several ranks have is asked for piece by piece: each is true at
// a moment of its own.
func (c *client) list(dir wire.Ino, then func(*record)) {
	c.listFrom(dir, 0, c.nodes[dir].listingAge(), map[string]wire.Ino{}, then)
}

// listingAge changes when the pieces read so far may no longer add up to the directory.
type listingAge struct{ gen, forgotten uint64 }

func (in *node) listingAge() listingAge {
	if gen := in.held(); gen != 0 {
		return listingAge{gen, in.dir.forgotten}
	}
	return listingAge{}
}

// listFrom goes on after a cookie. All pieces of one age, under Fs, are the whole directory.
func (c *client) listFrom(dir wire.Ino, after uint64, age listingAge, all map[string]wire.Ino, then func(*record)) {
	rec := c.note(record{op: wire.OpReaddir, dir: dir, lo: after + 1, hi: wire.MaxCookie + 1})
	if in := c.nodes[dir]; in != nil && in.dir != nil && after == 0 {
		if _, ok := in.mayName(""); ok { // complete under Fs
			rec.list = map[string]wire.Ino{}
			for _, n := range c.w.names {
				if e := in.dir.names[n]; e != nil && e.ino != 0 {
					rec.list[n] = e.ino
				}
			}
			rec.whole = rec.list
			rec.from(c)
			then(rec)
			return
		}
	}
	c.ask(&wire.Request{Op: wire.OpReaddir, Ino: dir, Cookie: after, Max: 1000}, rec, func(rec *record) {
		for n, ino := range rec.list {
			all[n] = ino
		}
		if rec.ret != 0 && rec.errno == 0 && !rec.maybe && rec.hi <= wire.MaxCookie {
			c.listFrom(dir, rec.hi-1, age, all, then)
			return
		}
		if in, gen := c.nodes[dir], age.gen; gen != 0 && in.listingAge() == age && rec.ret != 0 && rec.errno == 0 && !rec.maybe {
			in.dir.complete = true
			for n, ino := range all {
				if e := in.dir.names[n]; e == nil || e.gen != gen { // else it may be a later change of ours
					in.dir.names[n] = &name{ino: ino, gen: gen}
				}
			}
			for n, e := range in.dir.names {
				if all[n] == 0 && e.gen != gen {
					delete(in.dir.names, n)
				}
			}
		}
		rec.whole = all
		then(rec)
	})
}

// piece notes which names a listing speaks of: those of one rank, up to the last one or to where its part ends.
func (c *client) piece(cl *call, m *wire.Reply) {
	rec := cl.rec
	if cl.req.PartEnd != 0 { // as it was asked for: what is known of the part may be newer by now
		rec.hi = cl.req.PartEnd
	}
	if m.End {
		return
	}
	if len(m.Entries) == 0 {
		c.w.fail("a listing of %v has no names and no end", cl.req.Ino)
		return
	}
	rec.hi = m.Entries[len(m.Entries)-1].Cookie + 1
}
