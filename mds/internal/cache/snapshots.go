package cache

import (
	"cmp"
	"slices"

	"github.com/capstan-fs/capstan/caps"
)

// SnapshotHooks let snapshots follow the namespace. Each may be nil.
type SnapshotHooks struct {
	Unbinding, Bound func(*Dentry)
	StoringLinked    func(*Dentry) // of a links directory
	HoldsFlush       func(*Dir) bool
}

// MayWrite reports whether the client of a cap may be changing the file.
func MayWrite(rec *caps.Record) bool { return rec.Mapped || rec.Issued&caps.AnyWrite != 0 }

// NoteCap follows a change of one of the inode's caps.
func (in *Inode) NoteCap(rec *caps.Record) {
	in.Caps.Note(rec)
	if MayWrite(rec) {
		in.addWritable()
	} else {
		in.reviewWritable()
	}
}

// SetProbing records whether the rank is finding out how far a lost client has written.
func (in *Inode) SetProbing(on bool) {
	in.file.Probing = on
	if on {
		in.addWritable()
	} else {
		in.reviewWritable()
	}
}

func (in *Inode) addWritable() {
	if !in.writable && in.IsReg() {
		in.writable, in.cache.writable[in.Ino()] = true, in
	}
}

func (in *Inode) reviewWritable() {
	if in.writable && !in.mayChange() {
		in.cache.dropWritable(in)
	}
}

func (in *Inode) mayChange() bool {
	return slices.ContainsFunc(in.Caps.Sample(), MayWrite) || in.file != nil && in.file.Probing
}

func (c *Cache) dropWritable(in *Inode) {
	if in.writable {
		in.writable = false
		delete(c.writable, in.Ino())
	}
}

// Writable lists by number the files with a cap that MayWrite. So a cut need not visit all caps.
func (c *Cache) Writable() (files []*Inode) {
	c.env.Work(len(c.writable) / sortedPerUnit)
	for _, in := range c.writable {
		if in.mayChange() {
			files = append(files, in)
		} else {
			c.dropWritable(in)
		}
	}
	slices.SortFunc(files, func(a, b *Inode) int { return cmp.Compare(a.Ino(), b.Ino()) })
	return files
}
