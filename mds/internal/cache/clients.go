package cache

import (
	"cmp"
	"slices"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/internal/base/chain"
	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/wire"
)

// AddCap records a client's cap, which keeps in cached.
func (c *Cache) AddCap(in *Inode, rec *caps.Record) {
	c.unlist(in)
	in.Caps.Put(rec)
	c.caps++
	c.used += capCost
}

// RemoveCap undoes AddCap. After the last one, Touch lets the inode be trimmed.
func (c *Cache) RemoveCap(in *Inode, client uint64) {
	in.Caps.Remove(client)
	in.reviewWritable()
	c.caps--
	c.used -= capCost
}

// Holder is the session of a lease.
type Holder interface{ ID() uint64 }

// Lease lets a client trust a dentry, or its absence, while its session is valid (4.12).
type Lease struct {
	Holder             Holder
	RevokedAt          int64 // 0: not revoked
	Seq                uint32
	Kept               bool // it came with the holder's own change, whose xlock has not settled yet
	HoldsFs            bool // the directory's Fs counts as held until the lease ends
	dropped            bool
	dn                 *Dentry
	chain.Links[Lease] // in the holder's list
}

// Dentry returns the leased dentry.
func (l *Lease) Dentry() *Dentry { return l.dn }

// Dropped reports whether the lease has ended.
func (l *Lease) Dropped() bool { return l.dropped }

// Leases lists the leases by client. The caller must not change the list.
func (dn *Dentry) Leases() []*Lease { return dn.leases }

func (dn *Dentry) findLease(h Holder) (int, bool) {
	return slices.BinarySearchFunc(dn.leases, h.ID(), func(l *Lease, id uint64) int { return cmp.Compare(l.Holder.ID(), id) })
}

// LeaseOf returns a client's lease, or nil.
func (dn *Dentry) LeaseOf(h Holder) *Lease {
	if i, found := dn.findLease(h); found {
		return dn.leases[i]
	}
	return nil
}

// AddLease gives a lease to a client that has none on dn.
func (c *Cache) AddLease(dn *Dentry, h Holder) *Lease {
	i, _ := dn.findLease(h)
	dn.leases = slices.Insert(dn.leases, i, &Lease{Holder: h, dn: dn})
	c.used += leaseCost
	return dn.leases[i]
}

// RemoveLease ends a lease.
func (c *Cache) RemoveLease(l *Lease) {
	i, _ := l.dn.findLease(l.Holder)
	l.dropped, l.dn.leases = true, slices.Delete(l.dn.leases, i, i+1)
	c.used -= leaseCost
	c.noteIdle(l.dn)
}

// HolderIsNext reports whether the next change of the dentry is the holder's own. Its reply
// updates the holder, so the lease need not be revoked. A revoke would cost each create after a
// lookup a round trip, and the kernel could not drop the name while the request is parked (F5).
// An earlier revoke makes no difference: what follows the change waits for its answer.
func (l *Lease) HolderIsNext() bool {
	by, ok := l.dn.Lock[0].NextX()
	if !ok {
		return l.Kept
	}
	return by.Client == l.Holder.ID()
}

// The remaining methods implement locker.Object. A dentry's clients are its leases (F2).

func (in *Inode) Key() locker.Key        { return locker.Key{Ino: in.Rec.Ino} }
func (in *Inode) Locks() []locker.Lock   { return in.Lock[:] }
func (in *Inode) Loner() uint64          { return in.Caps.LonerOf() }
func (in *Inode) SetLoner(client uint64) { in.Caps.SetLoner(client, in.cache.env.Now) }

// Clients counts the caps, and the dormant and borrowed ones as one.
func (in *Inode) Clients() int {
	if in.unrecordedCaps() != 0 {
		in.recallUnrecorded()
		return in.Caps.Len() + 1
	}
	return in.Caps.Len()
}

// Bounds implements locker.Bounded.
func (in *Inode) Bounds() (issued, wanted caps.Bits) {
	issued, wanted = in.Caps.Bounds()
	return issued | in.unrecordedCaps(), wanted
}

// Replicas is empty: the state that ranks share of a directory has its own locks.
func (in *Inode) Replicas() []wire.Rank { return nil }

// Client returns cap i.
func (in *Inode) Client(i int) locker.ClientCaps {
	if i == in.Caps.Len() {
		return locker.ClientCaps{Client: DormantClient, Issued: in.unrecordedCaps()}
	}
	in.cache.env.Work(min(1, i/uncountedCaps))
	rec := in.Caps.All()[i]
	return in.clientCaps(rec, rec.Wanted != 0 && in.Caps.LonerOf() != rec.Client && in.takenInTurns())
}

// uncountedCaps of an inode are part of the work of any request.
const uncountedCaps = 8

func (in *Inode) takenInTurns() bool { return in.IsReg() && in.Caps.Turns() }

// clientCaps shows a cap to the locks. While appenders take turns, only the loner's wanted bits count,
// because MIX is of no use to an appender (T6).
func (in *Inode) clientCaps(rec *caps.Record, awaitsTurn bool) locker.ClientCaps {
	cc := locker.ClientCaps{Client: rec.Client, Issued: rec.Issued}
	if !awaitsTurn && (!rec.Stale || in.Caps.LeftAlone(rec)) {
		cc.Wanted = rec.Wanted
	}
	return cc
}

// SampleClients spares the lock engine a visit to each cap. The list is valid until the next call.
func (in *Inode) SampleClients() []locker.ClientCaps {
	list, loner, turns := in.cache.sample[:0], in.Caps.Get(in.Loner()), in.takenInTurns()
	if loner != nil {
		list = append(list, in.clientCaps(loner, false))
	}
	for _, rec := range in.Caps.Sample() {
		if rec != loner {
			list = append(list, in.clientCaps(rec, turns))
		}
	}
	if unrecorded := in.unrecordedCaps(); unrecorded != 0 {
		list = append(list, locker.ClientCaps{Client: DormantClient, Issued: unrecorded})
	}
	in.cache.sample = list
	return list
}

// IssuedTo returns what a client may hold.
func (in *Inode) IssuedTo(client uint64) caps.Bits {
	if rec := in.Caps.Get(client); rec != nil {
		return rec.Issued
	}
	return 0
}

var lonerTimes = caps.LonerTimes{Linger: 1e9, Quantum: 10e6}

// IdealLoner returns the client that should be the loner (4.6).
func (in *Inode) IdealLoner() uint64 {
	if in.Caps.Len() == 0 || in.Published && in.IsDir() { // a borrower is a client too
		return 0
	}
	c, again := in.Caps.Ideal(in.IsDir(), in.cache.env.Now, lonerTimes)
	if again != 0 {
		in.cache.host.WatchLoner(in, again)
	}
	return c
}

func (in *Inode) Traits() locker.Traits {
	var t locker.Traits
	if in.IsDir() {
		t |= locker.IsDir
	}
	if in.file != nil && in.file.Probing {
		t |= locker.Recovering
	}
	return t
}

func (dn *Dentry) Key() locker.Key {
	return locker.Key{Dentry: true, Ino: dn.Parent().Rec.Ino, Hash: Cookie(dn.name), Name: dn.name}
}

func (dn *Dentry) Client(i int) locker.ClientCaps {
	l := dn.leases[i]
	if l.HolderIsNext() {
		return locker.ClientCaps{Client: l.Holder.ID()}
	}
	return locker.ClientCaps{Client: l.Holder.ID(), Issued: locker.Lease}
}

// Bounds implements locker.Bounded. No client wants a lease.
func (dn *Dentry) Bounds() (issued, wanted caps.Bits) { return locker.Lease, 0 }

func (dn *Dentry) Locks() []locker.Lock { return dn.Lock[:] }
func (dn *Dentry) Clients() int         { return len(dn.leases) }
