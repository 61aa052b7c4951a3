package issuer

import (
	"slices"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/mds/internal/cache"
)

// ioCaps are the caps that a region confines.
const ioCaps = caps.FileRd | caps.FileWr

// Regions divides a file in mix among its writers, if all its users claim disjoint parts. A cap's
// region changes only while neither Fr nor Fw is issued, so ordinary revokes move all regions.
type Regions struct {
	// Conflict is caps.Region.Conflicts, unless a seeded bug replaces it.
	Conflict func(a, b *caps.Region) bool
	files    map[uint64]*division // by inode number, while a cap has a claim or a region
}

type division struct {
	claimed, held map[uint64]*caps.Region // by client
	planned       map[uint64]*caps.Region // empty: the file is to be shared
}

func (g *Regions) ensure(ino uint64) *division {
	if g.files[ino] == nil {
		type byClient = map[uint64]*caps.Region
		g.files[ino] = &division{byClient{}, byClient{}, byClient{}}
	}
	return g.files[ino]
}

// Held returns the region of a cap.
func (g *Regions) Held(rec *caps.Record) *caps.Region {
	if d := g.files[rec.Ino]; d != nil && rec.Issued&ioCaps != 0 {
		return d.held[rec.Client]
	}
	return nil
}

// Restore records the region that a reconnecting client declares.
func (g *Regions) Restore(rec *caps.Record, held *caps.Region) {
	if held != nil && held.Valid() && rec.Issued&ioCaps != 0 {
		g.ensure(rec.Ino).held[rec.Client] = held
	}
}

// claim replaces the claim of rec. A malformed one, or one of a client that may not write, is none.
func (g *Regions) claim(rec *caps.Record, claim *caps.Region) {
	if claim != nil && claim.Valid() && rec.Wanted.Has(caps.FileWr) {
		g.ensure(rec.Ino).claimed[rec.Client] = claim
	} else if d := g.files[rec.Ino]; d != nil {
		delete(d.claimed, rec.Client)
	}
}

func (g *Regions) forget(in *cache.Inode, rec *caps.Record) {
	if d := g.files[rec.Ino]; d != nil {
		delete(d.claimed, rec.Client)
		delete(d.held, rec.Client)
		if in.Caps.Len() == 0 {
			delete(g.files, rec.Ino)
		}
	}
}

// plan chooses the regions that the clients should have.
func (g *Regions) plan(in *cache.Inode) {
	d := g.files[uint64(in.Ino())]
	if d == nil {
		return
	}
	var clients []uint64
	var claims []*caps.Region
	for _, rec := range in.Caps.All() {
		if rec.Issued&ioCaps == 0 {
			delete(d.held, rec.Client)
		}
		if rec.Wanted&ioCaps != 0 {
			clients, claims = append(clients, rec.Client), append(claims, d.claimed[rec.Client])
		}
	}
	clear(d.planned)
	if len(d.claimed)+len(d.held) == 0 {
		delete(g.files, uint64(in.Ino()))
	} else if len(clients) > 1 && in.Caps.LonerOf() == 0 {
		for i, region := range caps.Divide(claims) {
			d.planned[clients[i]] = region
		}
	}
}

// forbidden returns the caps that rec must give up or wait for, so that the plan can be carried out.
// A cap that may gain Fr or Fw is assigned its region.
func (g *Regions) forbidden(in *cache.Inode, rec *caps.Record) caps.Bits {
	const all = caps.FileMask &^ (caps.FileShared | caps.FileCache)
	d := g.files[rec.Ino]
	if d == nil {
		return 0
	}
	planned, held := d.planned[rec.Client], d.held[rec.Client]
	inTheWay := func(o *caps.Record) bool { return o.Issued&ioCaps != 0 && g.Conflict(planned, d.held[o.Client]) }
	switch {
	case planned == nil && len(d.planned) > 0:
		return all
	case rec.Issued&ioCaps != 0:
		if !planned.Contains(held) || held != nil && !held.Contains(d.claimed[rec.Client]) {
			return all
		}
	case slices.ContainsFunc(in.Caps.All(), inTheWay):
		return all
	case planned == nil:
		delete(d.held, rec.Client)
	default:
		d.held[rec.Client] = planned
	}
	return 0
}

// changed follows a change of issued or wanted caps. Regions move without a change of lock state.
func (c *Caps) changed(in *cache.Inode) {
	c.Engine.Changed(in)
	c.replan(in)
}

func (c *Caps) replan(in *cache.Inode) {
	if c.Regions.files[uint64(in.Ino())] != nil {
		c.Engine.Reissue(in)
	}
}
