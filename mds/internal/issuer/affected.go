package issuer

import (
	"cmp"
	"slices"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/mds/internal/cache"
)

// Every update of a client that lacks a cap causes a Reissue, and a writer in mix always lacks Fs. So
// Reissue must not visit the other writers. It judges each group of equal caps by one member, and visits
// only the groups that may gain or lose something.

// fewCaps are cheaper to visit than to judge.
const fewCaps = 4

// affected lists, in the order of their clients, the caps that Reissue may have to change. moved are
// the clients whose regions may have changed.
func (c *Caps) affected(in *cache.Inode, moved []uint64) []*caps.Record {
	if in.Caps.Len() <= fewCaps {
		return in.Caps.All()
	}
	var list []*caps.Record
	favoured := favoured(in)
	for _, client := range slices.Concat(favoured, moved) {
		if rec := in.Caps.Get(client); rec != nil {
			list = append(list, rec)
		}
	}
	ordinary := func(rec *caps.Record) bool { return !slices.Contains(favoured, rec.Client) }
	for group := range in.Caps.Groups() {
		if i := slices.IndexFunc(group, ordinary); i >= 0 && !c.settled(in, group[i]) {
			list = append(list, group...)
		}
	}
	slices.SortFunc(list, func(a, b *caps.Record) int { return cmp.Compare(a.Client, b.Client) })
	return slices.Compact(list)
}

// favoured lists the clients to which the locks of in may allow more than to the others.
func favoured(in *cache.Inode) (clients []uint64) {
	if loner := in.Loner(); loner != 0 {
		clients = append(clients, loner)
	}
	for i := range in.Lock {
		if by, ok := in.Lock[i].NextX(); ok {
			clients = append(clients, by.Client)
		}
	}
	return clients
}

// unshown reports whether a cap is new. Its client learns of it from a reply.
func unshown(rec *caps.Record) bool { return rec.IssueSeq == 0 && rec.Issued == 0 }

// settled reports whether reissue would change nothing for the clients that are not favoured and whose
// caps are like rec.
func (c *Caps) settled(in *cache.Inode, rec *caps.Record) bool {
	if unshown(rec) {
		return true
	}
	common, desired := c.offeredToAll(in, rec), c.desired(in, rec)|caps.Pin
	if least := c.restrict(in, rec, common&^c.deniedToSome(in)); !(desired & least).Has(rec.Pending) {
		return false
	}
	if rec.Revoking() || rec.Stale || rec.Opening || c.Env.State < clustermap.RankActive {
		return rec.Pending.Has(caps.Pin)
	}
	return rec.Pending.Has(desired & c.restrict(in, rec, common))
}

// offeredToAll returns what the locks and the regions leave to a client that is not favoured.
func (c *Caps) offeredToAll(in *cache.Inode, rec *caps.Record) caps.Bits {
	return locker.Allowed(in, 0) &^ c.Regions.forbiddenToAll(in, rec)
}

// deniedToSome returns what denied may take from a client that holds it, apart from its region.
func (c *Caps) deniedToSome(in *cache.Inode) caps.Bits {
	switch {
	case in.Rec.Inline() != nil:
		return writeCaps | readCaps
	case in.IsDir() && c.FragStats.Distributed(in):
		return caps.FileShared | caps.LinkShared
	}
	return 0
}

// wakeOpens wakes the opens for which the result of MayOpen may have changed.
func (c *Caps) wakeOpens(in *cache.Inode) {
	if !in.HasOpens() {
		return
	}
	for _, client := range favoured(in) {
		in.DisturbOpensOf(client)
	}
	in.WakeOpens(func(need caps.Bits) bool {
		opener := &caps.Record{Ino: uint64(in.Ino()), Wanted: need}
		return c.restrict(in, opener, c.offeredToAll(in, opener)).Has(need)
	})
}
