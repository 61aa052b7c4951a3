package cache

import (
	"fmt"

	"github.com/capstan-fs/capstan/internal/base/chain"
	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/stamp"
	"github.com/capstan-fs/capstan/mds/internal/waits"
	"github.com/capstan-fs/capstan/wire"
)

// Dentry is a cached name. A null one stays until its removal is durable and written back (ES2).
type Dentry struct {
	locker.Plain
	Lock  [1]locker.Lock
	Stamp stamp.Object

	chain.Links[Dentry] // among the loose names

	dir     *Dir
	name    string
	cookie  uint64
	ino     wire.Ino
	in      *Inode
	version uint64   // of its last change, in its dirfrag's numbering
	leases  []*Lease // by client
	more    *dentryExtra

	kind                    record.Kind
	dirty, dropped, indexed bool
	idle, listed            bool   // in Cache.idle, and among the loose names
	slot                    uint16 // index in File.remotes; wire.MaxLink fits
	typ                     uint32
	pins                    int32
}

// dentryExtra holds the fields that few dentries use.
type dentryExtra struct {
	waiters waits.List // of a bare dentry whose inode is being read
	charged bool
	charge  record.Charge
	rstat   record.Rstat // of a foreign directory
	at      int32        // of a foreign file: its rank + 1
}

func (dn *Dentry) Dir() *Dir         { return dn.dir }
func (dn *Dentry) Name() string      { return dn.name }
func (dn *Dentry) Kind() record.Kind { return dn.kind }
func (dn *Dentry) Ino() wire.Ino     { return dn.ino }
func (dn *Dentry) IsNull() bool      { return dn.kind == record.Null }
func (dn *Dentry) String() string    { return fmt.Sprintf("dn %v/%s", dn.Parent().Rec.Ino, dn.name) }

// Inode returns the inode if it is cached and, for a remote dentry, resolved.
func (dn *Dentry) Inode() *Inode { return dn.in }

func (dn *Dentry) embedsInode() bool { return dn.kind == record.Primary && dn.in != nil }
func (dn *Dentry) isBare() bool      { return dn.kind == record.Primary && dn.in == nil }

// Contents returns the dirfrag that the dentry links to, or nil if that is not cached.
func (dn *Dentry) Contents() *Dir {
	if dn.in == nil {
		return nil
	}
	return dn.in.dir
}

// Type returns the file type bits, so that a listing needs no inode.
func (dn *Dentry) Type() uint32 { return dn.typ }

// Cookie returns the position in a listing.
func (dn *Dentry) Cookie() uint64 { return dn.cookie }

// Dropped reports whether the dentry has left the cache.
func (dn *Dentry) Dropped() bool { return dn.dropped }

// Pins counts the pins.
func (dn *Dentry) Pins() int32 { return dn.pins }

// Pin keeps the dentry cached until Cache.UnpinDentry.
func (dn *Dentry) Pin() { dn.pins++ }

// Loading reports whether the inode of a bare dentry is being read.
func (dn *Dentry) Loading() bool { return dn.more != nil }

// Parent returns the directory in which clients see the name, never a fragment.
func (dn *Dentry) Parent() *Inode { return dn.dir.Whole().in }

// IsForeign reports whether the dentry links to another rank's inode.
func (dn *Dentry) IsForeign() bool { return dn.IsForeignDir() || dn.IsForeignFile() }

// IsForeignDir reports whether the dentry links to another rank's directory.
func (dn *Dentry) IsForeignDir() bool { return dn.kind == record.Remote && dn.typ == record.ModeDir }

// IsForeignFile reports whether it links to another rank's file.
func (dn *Dentry) IsForeignFile() bool {
	return dn.kind == record.Remote && dn.more != nil && dn.more.at != 0
}

// FileRank returns that rank.
func (dn *Dentry) FileRank() wire.Rank { return wire.Rank(dn.more.at) - 1 }

// SetFileRank records which other rank has the file of a remote dentry.
func (dn *Dentry) SetFileRank(at wire.Rank) { dn.ensureExtra().at = int32(at) + 1 }

func (dn *Dentry) ensureExtra() *dentryExtra {
	if dn.more == nil {
		dn.more = &dentryExtra{}
	}
	return dn.more
}

// ForeignRstat returns the statistics that the rank of a foreign directory last reported.
func (dn *Dentry) ForeignRstat() record.Rstat {
	if dn.more == nil {
		return record.Rstat{}
	}
	return dn.more.rstat
}

// SetForeignRstat changes them.
func (dn *Dentry) SetForeignRstat(n record.Rstat) { dn.ensureExtra().rstat = n }

// Charge returns what the directory counts for a remote dentry, or nil.
func (dn *Dentry) Charge() *record.Charge {
	if dn.kind != record.Remote || dn.more == nil || !dn.more.charged {
		return nil
	}
	return &dn.more.charge
}

// SetCharge counts a file of this rank at the dentry. SetFileRank may follow.
func (dn *Dentry) SetCharge(c record.Charge) {
	dn.more = &dentryExtra{charged: true, charge: c}
}

// statistics is Counted, except for the owners.
func (dn *Dentry) statistics() record.Rstat {
	switch {
	case dn.IsForeignDir():
		n := dn.ForeignRstat()
		if !dn.IsFrag() {
			n.RSubdirs++
		}
		return n
	case dn.Charge() != nil:
		return dn.Charge().Rstat()
	case dn.kind == record.Remote:
		return record.Rstat{}
	case dn.in.IsDir():
		n := dn.in.Rec.Rstat()
		n.RSubdirs++
		return n
	}
	return dn.in.Rec.Charge().Rstat()
}

// linkage fills the dentry's record.
func (dn *Dentry) linkage(l *record.Linkage) {
	l.Version, l.Hash, l.Kind, l.Ino, l.Type, l.Charge = dn.version, dn.cookie, dn.kind, dn.ino, dn.typ, dn.Charge()
	switch {
	case dn.kind == record.Primary:
		l.Inode = &dn.in.Rec
	case dn.IsForeignDir():
		l.Nest = new(dn.ForeignRstat())
	case dn.IsForeignFile():
		l.At = dn.more.at
	case dn.kind == record.Remote:
		l.At = int32(dn.dir.in.cache.cfg.Rank) + 1
	}
}

// Encode returns the dentry's record as a dirfrag object stores it.
func (dn *Dentry) Encode() []byte {
	var l record.Linkage
	dn.linkage(&l)
	return l.Append(nil)
}
