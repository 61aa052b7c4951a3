package mds

import (
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/purge"
	"github.com/capstan-fs/capstan/wire"
)

// The purge queue is the stray directories themselves (strays.go). Objects are deleted a few
// at a time in the background; the entry that removes the stray dentries follows, one for
// all that ended while a journal write was under way.

// noteStray says that in may have become purgeable: its last name or its last cap went.
func (r *Rank) noteStray(in *cache.Inode) {
	if in.Rec.Nlink == 0 && !in.Purging && !in.Dropped() && !in.IsStub() {
		r.strays.Consider(dataFile{in})
	}
}

// extent is the byte behind which no data object of in can be, when nobody holds w or b: all
// sizes are flushed then. Only a range whose session vanished may hide more than the size.
func (r *Rank) extent(in *cache.Inode) uint64 {
	n := max(in.Rec.Size, in.Rec.CutFrom)
	for _, g := range in.Rec.Ranges {
		if s := r.sessions.Get(g.Session); s == nil || !s.Alive() {
			n = max(n, g.Max)
		}
	}
	return n
}

// dataFile implements purge.File.
type dataFile struct{ *cache.Inode }

func (in dataFile) Layout() purge.Layout {
	l := purge.Layout{Ino: in.Ino(), Pool: in.Rec.Pool, Size: in.Rec.Size, Stamp: in.Stamp.Pos()}
	if in.IsReg() {
		l.ObjectSize = uint64(in.Rec.ObjectSize)
	}
	return l
}

// purgeHost implements purge.Host.
type purgeHost struct{ *Rank }

func (r purgeHost) Claim(in dataFile) uint64 {
	r.cache.BeginPurge(in.Inode)
	r.counts.Strays++
	return r.extent(in.Inode)
}

func (r purgeHost) DropContents(in dataFile) (wire.ObjectID, bool) {
	return r.cache.DropContents(in.Inode)
}

// Unused reports whether nobody uses a stray. Whoever lets go last calls noteStray.
func (r purgeHost) Unused(in dataFile) bool {
	return !in.Dropped() && !in.Purging && in.Rec.Nlink == 0 && in.Pins() == 0 && !in.Held() && !in.Busy()
}

func (r purgeHost) Remove(purged []dataFile) {
	ent := r.updates.Begin()
	for _, in := range purged {
		dn := in.Primary()
		r.stats.Count(dn, -1)
		r.cache.Unbind(dn)
		ent.AddDentry(dn)
		if in.IsDir() {
			r.bury(dn.Dir(), in.Ino())
		} else {
			dn.Dir().NotePurged(in.Ino(), false)
		}
		r.cache.Forget(in.Inode)
		r.counts.Purged++
	}
	r.updates.Submit(ent)
}
