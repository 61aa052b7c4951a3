package rstat

import (
	"github.com/capstan-fs/capstan/internal/base/owners"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
)

// OwnShare is what a directory that counts owners adds for its own inode. Like its xattrs, that is in
// its own header, so that it reaches a parent on another rank.
func OwnShare(dir *cache.Inode) owners.Table {
	if dir.IsFrag() || subtree.WasFrag(dir) {
		return ""
	}
	return dir.Rec.Share()
}

// Reassign runs a change of the owners or the quota of in, and counts it. The next journal entry must
// have the primary dentry and, of a directory, the header.
func (s *Tracker) Reassign(in *cache.Inode, change func()) {
	d := in.Dir()
	if !in.IsDir() {
		d = in.Primary().Dir() // a links directory counts nothing: the file's next charge will
	}
	if !d.Counts() || in.IsStray() || subtree.WasFrag(in) {
		change()
		return
	}
	old := in.Rec.Share()
	change()
	s.add(d, record.Rstat{Owners: in.Rec.Share().Minus(old)})
}

// addGrowth adds a change of the size, xattrs or links of in to d.
func (s *Tracker) addGrowth(d *cache.Dir, in *cache.Inode, delta record.Rstat) {
	if d.Counts() {
		delta.Owners = owners.Of(in.Rec.UID, in.Rec.GID, owners.Usage{Bytes: int64(delta.RBytes + delta.RXattrBytes)})
	}
	s.add(d, delta)
}

// SetOwnerMode journals a new mode of d. shares is the sum over its dentries, without fragments.
func (s *Tracker) SetOwnerMode(d *cache.Dir, mode owners.Mode, shares owners.Table) {
	all := record.Rstat{Owners: shares.Plus(OwnShare(d.Inode()))}
	if d.Counts() {
		d.SubRstat(all)
	}
	d.Header.OwnerMode = mode
	if d.Counts() {
		d.AddRstat(all)
	}
	s.MarkDirty(d.Whole().Inode())
	e := s.d.Updates.BeginUnstamped()
	e.AddHeader(d)
	s.pos = s.d.Updates.Submit(e)
}

// ChargeOwners makes a hard-linked file name its owners to the link at which it is counted.
func (s *Tracker) ChargeOwners(in *cache.Inode) {
	if !in.Rec.ChargesOwners() {
		in.Rec.ChargeOwners()
		s.commit(in.Primary())
	}
	s.MarkIfStale(in)
}

// SetKeptBytes journals what users' snapshots of a directory keep. Its header must be cached.
func (s *Tracker) SetKeptBytes(dir *cache.Inode, n uint64) {
	delta := record.Rstat{RXattrBytes: n - dir.Rec.KeptBytes()}
	dir.Rec.SetKeptBytes(n)
	s.addGrowth(dir.Dir(), dir, delta)
	e := s.d.Updates.BeginUnstamped()
	e.AddDentry(dir.Primary())
	e.AddHeader(dir.Dir())
	s.pos = s.d.Updates.Submit(e)
}
