package mds

import (
	"github.com/capstan-fs/capstan/mds/internal/purge"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// The purge queue is the stray directories themselves (strays.go). Objects are deleted a few
// at a time in the background; the entry that removes the stray dentries follows, one for
// all that ended while a journal write was under way.

// noteStray says that in may have become purgeable: its last name or its last cap went.
func (r *Rank) noteStray(in *inode) {
	if in.rec.Nlink == 0 && !in.purging && !in.dead && !in.stub {
		r.strays.Consider(in)
	}
}

// extent is the byte behind which no data object of in can be, when nobody holds w or b: all
// sizes are flushed then. Only a range whose session vanished may hide more than the size.
func (r *Rank) extent(in *inode) uint64 {
	n := max(in.rec.Size, in.rec.CutFrom)
	for _, g := range in.rec.Ranges {
		if s := r.sessions[SessionKey(g.Session)]; s == nil || !s.alive() {
			n = max(n, g.Max)
		}
	}
	return n
}

// Layout implements purge.File.
func (in *inode) Layout() purge.Layout {
	l := purge.Layout{Ino: in.ino(), Pool: in.rec.Pool, Size: in.rec.Size, Stamp: in.rest.Pos()}
	if in.isReg() {
		l.ObjectSize = uint64(in.rec.ObjectSize)
	}
	return l
}

// purgeHost implements purge.Host.
type purgeHost struct{ *Rank }

func (r purgeHost) Claim(in *inode) uint64 {
	in.purging = true
	r.unlist(in)
	r.counts.Strays++
	return r.extent(in)
}

func (r purgeHost) DropContents(in *inode) (obj wire.ObjectID, ready bool) {
	d := in.dir
	if d != nil && (d.flushing || d.fetching) {
		return obj, false
	}
	if in.isDir() && (d == nil || !d.unborn) {
		obj = r.dirObject(in.ino())
	}
	r.forgetDir(in)
	return obj, true
}

// Unused reports whether nobody uses a stray. Whoever lets go last calls noteStray.
func (r purgeHost) Unused(in *inode) bool {
	return !in.dead && !in.purging && in.rec.Nlink == 0 && in.pins == 0 && !r.capsHeld(in) && !r.fileBusy(in)
}

func (r purgeHost) Remove(purged []*inode) {
	ent := r.newEntry()
	for _, in := range purged {
		dn := in.home
		r.count(dn, -1)
		r.unbind(dn)
		ent.dentry(dn)
		if in.isDir() {
			r.bury(dn.dir, in.ino())
		} else {
			dn.dir.purged = append(dn.dir.purged, in.ino())
		}
		r.forget(in)
		r.counts.Purged++
	}
	r.submit(ent)
}

// forget drops an inode that no longer exists.
func (r *Rank) forget(in *inode) {
	r.forgetDir(in)
	r.dropInode(in)
}

// forgetDir drops the contents of a directory that no longer exists: nothing of it is to be flushed.
func (r *Rank) forgetDir(in *inode) {
	d := in.dir
	if d == nil {
		return
	}
	for _, dn := range d.sortedNames() {
		if dn.kind != record.Null {
			r.unbind(dn)
		}
		dn.dirty = false
		for len(dn.leases) > 0 {
			r.dropLease(dn.leases[0]) // nobody has a cap on the directory, so nobody asks for its names
		}
		r.dropDentry(dn) // a request that still has it starts again and does not find the directory
	}
	d.dirty = nil
	if d.isDirty {
		d.isDirty = false
		for i, x := range r.dirtyDirs {
			if x == d {
				r.dirtyDirs = append(r.dirtyDirs[:i], r.dirtyDirs[i+1:]...)
				break
			}
		}
	}
}

// fileBusy reports whether something still works on a file that no client has a cap on.
func (r *Rank) fileBusy(in *inode) bool {
	return in.cutting() || in.file != nil && (in.file.probing || len(in.file.opens) > 0)
}

func (in *inode) cutting() bool { return in.rec.CutFrom != 0 }
