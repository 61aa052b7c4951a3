package issuer

import (
	"slices"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/internal/base/must"
	"github.com/capstan-fs/capstan/mds/internal/cache"
)

// ioCaps are the caps that a region confines.
const ioCaps = caps.FileRd | caps.FileWr

// movedCaps are the caps that a client gives up while its region moves.
const movedCaps = caps.FileMask &^ (caps.FileShared | caps.FileCache)

// Regions divides a file in mix among its writers, if all its users claim disjoint parts. A cap's
// region changes only while neither Fr nor Fw is issued, so ordinary revokes move all regions.
type Regions struct {
	// Conflict is caps.Region.Conflicts, unless a seeded bug replaces it.
	Conflict func(a, b *caps.Region) bool
	files    map[uint64]*division // by inode number, while a cap has a claim or a region
}

type division struct {
	claimed regionIndex // of caps that want Fw
	held    regionIndex // of caps that were issued Fr or Fw
	divided bool        // the plan: each claim is to get a region; otherwise the file is to be shared
	moved   []uint64    // clients whose planned regions may have shrunk since the last plan
}

func (g *Regions) ensure(ino uint64) *division {
	if g.files[ino] == nil {
		g.files[ino] = &division{claimed: newRegionIndex(), held: newRegionIndex()}
	}
	return g.files[ino]
}

// Held returns the region of a cap.
func (g *Regions) Held(rec *caps.Record) *caps.Region {
	if d := g.files[rec.Ino]; d != nil && rec.Issued&ioCaps != 0 {
		return d.held.regions[rec.Client]
	}
	return nil
}

// Restore records the region that a reconnecting client declares.
func (g *Regions) Restore(rec *caps.Record, held *caps.Region) {
	if held != nil && held.Valid() && rec.Issued&ioCaps != 0 {
		g.ensure(rec.Ino).held.set(rec.Client, held)
	}
}

// granted follows a grant to a cap that had the given bits. Its first Fr or Fw comes with its planned region.
func (g *Regions) granted(rec *caps.Record, before caps.Bits) {
	if before&ioCaps != 0 || rec.Issued&ioCaps == 0 {
		return
	}
	if d := g.files[rec.Ino]; d != nil {
		d.held.set(rec.Client, d.planned(rec.Client))
	}
}

// returned follows a loss of issued caps. The region ends with the last of Fr and Fw.
func (g *Regions) returned(rec *caps.Record) {
	if d := g.files[rec.Ino]; d != nil && rec.Issued&ioCaps == 0 {
		d.held.set(rec.Client, nil)
	}
}

// claim replaces the claim of rec. A malformed one, or one of a client that may not write, is none.
func (g *Regions) claim(rec *caps.Record, claim *caps.Region) {
	if claim != nil && claim.Valid() && rec.Wanted.Has(caps.FileWr) {
		g.ensure(rec.Ino).claim(rec.Client, claim)
	} else if d := g.files[rec.Ino]; d != nil {
		d.claim(rec.Client, nil)
	}
}

func (d *division) claim(client uint64, claim *caps.Region) {
	if !d.claimed.set(client, claim) {
		return
	}
	d.moved = append(d.moved, client)
	for _, r := range d.claimed.of(client) {
		d.moved = append(d.moved, d.claimed.before(r).client) // its region may extend over r
	}
}

func (g *Regions) forget(in *cache.Inode, rec *caps.Record) {
	if d := g.files[rec.Ino]; d != nil {
		d.claimed.set(rec.Client, nil)
		d.held.set(rec.Client, nil)
		if in.Caps.Len() == 0 {
			delete(g.files, rec.Ino)
		}
	}
}

// countIO counts the caps on in that want Fr or Fw, and those that were issued either.
func countIO(in *cache.Inode) (wanting, issued int) {
	for group := range in.Caps.Groups() {
		if group[0].Wanted&ioCaps != 0 {
			wanting += len(group)
		}
		if group[0].Issued&ioCaps != 0 {
			issued += len(group)
		}
	}
	return wanting, issued
}

// plan decides whether the clients should have regions. It returns the clients whose planned regions may
// have shrunk since the last call.
func (g *Regions) plan(in *cache.Inode) (moved []uint64) {
	d := g.files[uint64(in.Ino())]
	if d == nil {
		return nil
	}
	users, _ := countIO(in)
	d.divided = users > 1 && users == len(d.claimed.regions) && d.claimed.overlaps == 0 && in.Caps.LonerOf() == 0
	if len(d.claimed.regions)+len(d.held.regions) == 0 {
		delete(g.files, uint64(in.Ino()))
	}
	moved = d.moved
	d.moved = nil
	return moved
}

// planned returns the region that a client should have.
func (d *division) planned(client uint64) *caps.Region {
	if !d.divided {
		return nil
	}
	return d.claimed.extended(client)
}

// shared reports whether a cap was issued Fr or Fw without a region.
func (d *division) shared(in *cache.Inode) bool {
	_, issued := countIO(in)
	return issued > len(d.held.regions)
}

// forbidden returns the caps that rec must give up or wait for, so that the plan can be carried out.
func (g *Regions) forbidden(in *cache.Inode, rec *caps.Record) caps.Bits {
	d := g.files[rec.Ino]
	if d == nil {
		return 0
	}
	planned, held := d.planned(rec.Client), d.held.regions[rec.Client]
	inTheWay := func(other *caps.Region) bool { return g.Conflict(planned, other) }
	switch {
	case planned == nil && d.divided:
		return movedCaps
	case rec.Issued&ioCaps != 0:
		if !planned.Contains(held) || held != nil && !held.Contains(d.claimed.regions[rec.Client]) {
			return movedCaps
		}
	case d.shared(in) && inTheWay(nil), slices.ContainsFunc(d.held.nearest(planned), inTheWay):
		return movedCaps
	}
	return 0
}

// forbiddenToAll is forbidden for all caps like rec, as far as that does not depend on their ranges. While
// the file changes between shared and divided, everybody gives up Fr and Fw before anybody gets them.
func (g *Regions) forbiddenToAll(in *cache.Inode, rec *caps.Record) caps.Bits {
	switch d := g.files[rec.Ino]; {
	case d == nil:
	case d.divided && (rec.Wanted&ioCaps == 0 || d.shared(in)), !d.divided && len(d.held.regions) > 0:
		return movedCaps
	}
	return 0
}

// check panics unless each claim and region belongs to a cap that may have it.
func (g *Regions) check(in *cache.Inode) {
	d := g.files[uint64(in.Ino())]
	if d == nil {
		return
	}
	for client := range d.claimed.regions {
		rec := in.Caps.Get(client)
		must.Holdf(rec != nil && rec.Wanted.Has(caps.FileWr), "%v: %v has a claim", in, rec)
	}
	for client := range d.held.regions {
		must.Holdf(in.IssuedTo(client)&ioCaps != 0, "%v: client %d has a region without Fr or Fw", in, client)
	}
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
