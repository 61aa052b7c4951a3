package record

import (
	"fmt"
	"strings"

	"github.com/capstan-fs/capstan/internal/base/owners"
	"github.com/capstan-fs/capstan/wire"
)

// Names within a dirfrag object.
const (
	HeaderXattr = "header"
	KeySuffix   = "_head" // of a dentry's omap key
)

// DirObjectName names the object of a directory or fragment.
func DirObjectName(ino wire.Ino) string { return fmt.Sprintf("%x.00000000.dir", uint64(ino)) }

// NameOfKey returns the name of the dentry that an omap key holds. Other keys are reserved for snapshots.
func NameOfKey(key string) (name string, ok bool) { return strings.CutSuffix(key, KeySuffix) }

// Kind says how a dentry links to its inode.
type Kind uint8

// Kinds of dentries.
const (
	Null    Kind = iota // the name is absent
	Primary             // it embeds the inode
	Remote              // the inode is in a links directory, or at another rank
)

// Dentry is one directory entry as it is decoded.
type Dentry struct {
	Version uint64
	Hash    uint64 // its readdir cookie
	Kind    Kind
	Ino     wire.Ino
	Type    uint32
	Inode   *StoredInode // if primary
	Charge  *Charge      // if remote, and the file is counted at this dentry
	Nest    *Rstat       // of another rank's directory
	At      int32        // of a remote file: its rank + 1
}

// HasInode reports whether d is primary and embeds the inode that it names.
func (d *Dentry) HasInode() bool { return d.Kind == Primary && d.Inode != nil && d.Inode.Ino == d.Ino }

// Charge is what a directory counts for one file.
type Charge struct {
	Bytes      uint64
	XattrBytes uint64 `wire:"optional,3"`
	Links      uint64 `wire:"optional,3"` // beyond the first

	Owners owners.Table `wire:"optional,3"` // if Inode.ChargesOwners
}

// Rstat returns the file's share of the statistics.
func (c Charge) Rstat() Rstat {
	return Rstat{RBytes: c.Bytes, RFiles: 1, RXattrBytes: c.XattrBytes, RLinks: c.Links, Owners: c.Owners}
}

// Rstat is the recursive statistics of a directory, without the directory itself.
type Rstat struct {
	RBytes   uint64 // of files and symlinks
	RFiles   uint64 // non-directories; a file with several links counts once
	RSubdirs uint64
	RCtime   wire.Time // the latest change

	// RChange is no sum. It rises with each change of the directory or an entry, and whenever the
	// RChange of a subdirectory has risen.
	RChange     uint64 `wire:"optional,3"`
	RXattrBytes uint64 `wire:"optional,3"` // includes those of the directory itself
	RLinks      uint64 `wire:"optional,3"` // of files, beyond their first

	Owners owners.Table `wire:"optional,3"` // includes the directory itself
}

// Add adds b to n, except for RChange.
func (n *Rstat) Add(b Rstat) {
	n.RBytes += b.RBytes
	n.RFiles += b.RFiles
	n.RSubdirs += b.RSubdirs
	n.RXattrBytes += b.RXattrBytes
	n.RLinks += b.RLinks
	n.Owners = n.Owners.Plus(b.Owners)
	n.RCtime = wire.MaxTime(n.RCtime, b.RCtime)
}

// Sub subtracts b from n. RCtime and RChange never go back.
func (n *Rstat) Sub(b Rstat) {
	n.RBytes -= b.RBytes
	n.RFiles -= b.RFiles
	n.RSubdirs -= b.RSubdirs
	n.RXattrBytes -= b.RXattrBytes
	n.RLinks -= b.RLinks
	n.Owners = n.Owners.Minus(b.Owners)
}

func (v *Rstat) String() string {
	return fmt.Sprintf("%d bytes, %d files, %d directories, %d bytes of xattrs, %d further links, change %d at %d.%09d",
		v.RBytes, v.RFiles, v.RSubdirs, v.RXattrBytes, v.RLinks, v.RChange, v.RCtime.Sec, v.RCtime.Nsec)
}

// Header summarises a dirfrag. That of a fragmented directory includes its local fragments.
type Header struct {
	Version uint64 // rises with each change of the header or a dentry, and numbers both
	Entries uint64
	Subdirs uint64
	Mtime   wire.Time
	Ctime   wire.Time
	Change  uint64
	Rstat            // the sum of what each dentry counts for
	Of      wire.Ino // of a fragment: its directory
	Frags   uint32
	From    wire.Ino // the dirfrag that a split or merge moves entries out of; 0: none
	Whole   bool     // all its entries move

	OwnerMode   owners.Mode `wire:"optional,3"`
	OwnersDelta bool        `wire:"optional,3"` // in a journal: Owners is the change since the previous record
}

// Location is an inode's entry in the index.
type Location struct {
	Dir  wire.Ino
	Name string
}
