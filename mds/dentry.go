package mds

import (
	"fmt"

	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/stamp"
	"github.com/capstan-fs/capstan/wire"
)

// dentry is one name in a dir. in is set when the inode is cached; a home dentry without it is
// bare: clean, its record in the directory's object (lru.go).
type dentry struct {
	dir  *dir
	name string
	hash uint64 // its cookie: order within the directory, position in a listing; stored in the record
	ino  wire.Ino
	in   *inode

	version uint64 // of its last change; numbers are the dir's
	locks   [1]locker.Lock
	leases  []*leaseRec // by session key
	stamp   stamp.Object
	more    *dentryMore // nil with nearly all

	kind    record.Kind
	dirty   bool   // in dir.dirty
	dead    bool   // dropped from the cache
	idle    bool   // in Rank.idle
	indexed bool   // the index knows it as its inode's home
	slot    uint16 // of a remote dentry: its index in fileState.remotes; wire.MaxLink fits
	typ     uint32 // file type bits, so that a listing needs no remote inode
	pins    int32
}

// dentryMore is what few dentries have: a bare home one whose inode is being read, who waits for
// it; a remote one that its inode is charged to (nest.go), how much of it; one that leads to a
// directory of another rank, what lies below that; one that leads to a file of another rank, whose.
type dentryMore struct {
	fns     []func()
	charged bool
	charge  record.Charge
	nest    record.Rstat
	at      int32 // it leads to a file of another rank: which one, + 1
}

// far reports whether the name leads to a directory that is another rank's (moves.go).
func (d *dentry) far() bool { return d.kind == record.Remote && d.typ == record.ModeDir }

// farFile reports whether the name leads to a file that is another rank's (farfile.go).
func (d *dentry) farFile() bool { return d.kind == record.Remote && d.more != nil && d.more.at != 0 }

// owner is who has the inode of a remote name that leads to no directory, + 1.
func (d *dentry) owner() int32 {
	switch {
	case d.farFile():
		return d.more.at
	case d.kind != record.Remote || d.far() || d.dir == nil:
		return 0
	}
	return int32(d.dir.in.rank.cfg.Rank) + 1
}

// farNest is what is counted for a far name, itself left out.
func (d *dentry) farNest() record.Rstat {
	if d.more == nil {
		return record.Rstat{}
	}
	return d.more.nest
}

// charge is what the directory counts for a remote name; nil: nothing.
func (d *dentry) charge() *record.Charge {
	if d.kind != record.Remote || d.more == nil || !d.more.charged {
		return nil
	}
	return &d.more.charge
}

// isFrag reports whether this is no name of the directory, but the place of one of its fragments.
func (d *dentry) isFrag() bool { return d.hash >= fragCookie }

func (d *dentry) isNull() bool   { return d.kind == record.Null }
func (d *dentry) String() string { return fmt.Sprintf("dn %v/%s", d.up().rec.Ino, d.name) }

// linkage is the dentry's record.
func (d *dentry) linkage() record.Linkage {
	l := record.Linkage{Version: d.version, Hash: d.hash, Kind: d.kind, Ino: d.ino, Type: d.typ, Charge: d.charge(), At: d.owner()}
	if d.kind == record.Primary {
		l.Inode = &d.in.rec
	} else if d.far() {
		l.Nest = new(d.farNest())
	}
	return l
}

func (d *dentry) encode() []byte { return new(d.linkage()).Append(nil) }
