package cache

import (
	"cmp"
	"slices"

	"github.com/capstan-fs/capstan/caps"
)

// SnapshotHooks let snapshots follow the namespace. Each may be nil.
type SnapshotHooks struct {
	Unbinding, Bound func(*Dentry)
	HoldsFlush       func(*Dir) bool
}

// MayWrite reports whether the client of a cap may be changing the file.
func MayWrite(rec *caps.Record) bool { return rec.Mapped || rec.Issued&caps.AnyWrite != 0 }

// NoteCap follows a change of one of the inode's caps.
func (in *Inode) NoteCap(rec *caps.Record) {
	switch in.Caps.Note(rec); {
	case !MayWrite(rec):
		if in.Caps.Len() == 1 {
			in.cache.dropWritable(in)
		}
	case !in.writable && in.IsReg():
		in.writable, in.cache.writable[in.Ino()] = true, in
	}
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
		if slices.ContainsFunc(in.Caps.All(), MayWrite) || in.file != nil && in.file.Probing {
			files = append(files, in)
		} else {
			c.dropWritable(in)
		}
	}
	slices.SortFunc(files, func(a, b *Inode) int { return cmp.Compare(a.Ino(), b.Ino()) })
	return files
}
