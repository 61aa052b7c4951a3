package mds

import (
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/wire"
)

// Files of other ranks (docs/internals/ranks.md). A name may lead to a file that another rank has: in a links directory
// there, since its names and it are apart. The name's record says whose it is, a client asks that rank for the
// rest, and what the two ranks change together is a pact.
//
// Its bytes are counted at its first name like those of any file with several names (nest.go). When that name is
// another rank's, that rank is told what to count, and the inode says so when it has answered.

// toldCharge is what another rank was told to count and has not confirmed.
type toldCharge struct {
	to    wire.Rank
	m     *wire.Charge
	hops  int
	since uint64 // the first word about the file that was not confirmed
}

// tellCharge tells rank to, which has in's first name, what in is to be counted for.
func (r *Rank) tellCharge(in *cache.Inode, to wire.Rank, hops int) {
	first, want := in.Rec.Backs[0], chargeOf(in)
	m := &wire.Charge{Seq: r.env.NewID(), Ino: in.Ino(), Dir: first.Dir, Name: first.Name, Bytes: want.RBytes, Ctime: want.RCtime}
	since := m.Seq
	if i := slices.IndexFunc(r.charges, func(c toldCharge) bool { return c.m.Ino == in.Ino() }); i >= 0 {
		since = r.charges[i].since
	}
	r.forgetCharge(in.Ino())
	r.charges = append(r.charges, toldCharge{to, m, hops, since})
	r.nest.told = append(r.nest.told, in.Ino())
	r.peers.Send(to, r.log.End(), m)
}

func (r *Rank) forgetCharge(ino wire.Ino) {
	r.charges = slices.DeleteFunc(r.charges, func(c toldCharge) bool { return c.m.Ino == ino })
	r.nest.told = slices.DeleteFunc(r.nest.told, func(x wire.Ino) bool { return x == ino })
}

// maxHops is how often a charge is sent on at once; then it is looked for again a little later.
const maxHops = 4

// chargesUp says again what a rank has not confirmed.
func (r *Rank) chargesUp(to wire.Rank) {
	for _, c := range r.charges {
		if c.to == to {
			r.peers.Send(to, r.log.End(), c.m)
		}
	}
}

// onCharge counts a file of another rank at its name here.
func (r *Rank) onCharge(from wire.Rank, m *wire.Charge) {
	r.locator.InFrags(m.Dir, m.Name, func(d *cache.Dir) {
		if d != nil {
			r.countFar(from, m, d)
			return
		}
		r.chargeIn(from, m)
	})
}

// chargeIn counts it in a directory of ours, or says whose that is.
func (r *Rank) chargeIn(from wire.Rank, m *wire.Charge) {
	r.locator.Locate(m.Dir, func(at subtree.Place) {
		up := at.Inode
		if up == nil || !up.IsDir() {
			if up != nil {
				at.Rank = wire.NoRank
			}
			r.peers.Send(from, r.log.End(), &wire.Charged{Charge: *m, Gone: true, At: at.Rank})
			return
		}
		up.Pin()
		r.locator.WhenNamed(up, m.Name, func(d *cache.Dir) {
			r.cache.Unpin(up)
			if f := d.Whole().ForeignFragFor(m.Name); f != nil && r.subtrees.Get(f.Ino()) != nil {
				t := r.subtrees.Get(f.Ino())
				if r.subtrees.Apart(t) {
					t.Wait(func() { r.onCharge(from, m) })
					return
				}
				r.peers.Send(from, r.log.End(), &wire.Charged{Charge: *m, Gone: true, At: t.Rank})
				return
			}
			r.countFar(from, m, d)
		})
	})
}

// countFar counts it in d, if the name there leads to it.
func (r *Rank) countFar(from wire.Rank, m *wire.Charge, d *cache.Dir) {
	if x := r.subtrees.FrozenBy(d.Inode()); x != nil { // what is frozen must not change, and may be another rank's soon
		x.Wait(func() { r.onCharge(from, m) })
		return
	}
	dn := d.Lookup(m.Name)
	if dn == nil || !leadsFar(dn, m.Ino) {
		if r.participant.AfterLinking(m.Ino, func() { r.onCharge(from, m) }) {
			return
		}
		r.peers.Send(from, r.log.End(), &wire.Charged{Charge: *m, Gone: true, At: wire.NoRank}) // not yet, or not any more
		return
	}
	if !dn.IsForeignFile() {
		dn.SetFileRank(from) // it was ours
	}
	pos := r.log.End()
	if c := dn.Charge(); c == nil || c.Bytes != m.Bytes || d.Header.RCtime.Before(m.Ctime) {
		d.SubRstat(dn.Counted())
		at := dn.FileRank()
		dn.SetCharge(m.Bytes)
		dn.SetFileRank(at)
		d.AddRstat(record.Rstat{RBytes: m.Bytes, RFiles: 1, RCtime: m.Ctime})
		r.owes(dn.Parent())
		ent := r.updates.BeginUnstamped()
		ent.AddDentry(dn)
		pos = r.updates.Submit(ent)
		r.nest.pos = pos
	}
	r.peers.Send(from, pos, &wire.Charged{Charge: *m})
}

// onCharged: another rank counts a file of ours, as it was told.
func (r *Rank) onCharged(m *wire.Charged) {
	c := &m.Charge
	i := slices.IndexFunc(r.charges, func(x toldCharge) bool { return *x.m == *c })
	if i < 0 {
		return // it has changed since
	}
	hops := r.charges[i].hops + 1
	since := r.charges[i].since
	r.forgetCharge(c.Ino)
	in := r.cache.Inode(c.Ino)
	switch {
	case in == nil || in.IsStub() || in.Primary() == nil:
		r.seekNest(c.Ino)
		return
	case in.Purging || in.Rec.Nlink == 0:
		return
	case len(in.Rec.Backs) == 0 || in.Rec.Backs[0] != record.Backpointer{Dir: c.Dir, Name: c.Name}, m.Gone && (m.At == wire.NoRank || m.At == r.cfg.Rank || hops > maxHops):
		r.owes(in) // its name is on its way
		return
	case m.Gone:
		r.tellCharge(in, m.At, hops) // the index did not know yet
		r.charges[len(r.charges)-1].since = since
		return
	}
	in.Rec.SetRstat(record.Rstat{RBytes: c.Bytes, RFiles: 1, RCtime: c.Ctime})
	ent := r.updates.BeginUnstamped()
	ent.AddDentry(in.Primary())
	r.nest.pos = r.updates.Submit(ent)
	if in.Rec.Rstat() != chargeOf(in) {
		r.owes(in)
	}
}
