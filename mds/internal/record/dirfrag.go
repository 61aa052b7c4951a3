package record

import (
	"fmt"

	"github.com/capstan-fs/capstan/wire"
)

// Names within a dirfrag object.
const (
	HeaderXattr = "header"
	KeySuffix   = "_head" // of a dentry's omap key
)

// DirObjectName names the object of a directory or fragment.
func DirObjectName(ino wire.Ino) string { return fmt.Sprintf("%x.00000000.dir", uint64(ino)) }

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

// Charge is what a directory counts for a remote dentry: one file of this size.
type Charge struct {
	Bytes uint64
}

// Rstat is the recursive statistics of a directory, without the directory itself.
type Rstat struct {
	RBytes   uint64 // of files and symlinks
	RFiles   uint64 // non-directories; a file with several links counts once
	RSubdirs uint64
	RCtime   wire.Time // the latest change
}

// Add adds b to n.
func (n *Rstat) Add(b Rstat) {
	n.RBytes += b.RBytes
	n.RFiles += b.RFiles
	n.RSubdirs += b.RSubdirs
	n.RCtime = wire.MaxTime(n.RCtime, b.RCtime)
}

// Sub subtracts b from n. RCtime never goes back.
func (n *Rstat) Sub(b Rstat) {
	n.RBytes -= b.RBytes
	n.RFiles -= b.RFiles
	n.RSubdirs -= b.RSubdirs
}

func (v *Rstat) String() string {
	return fmt.Sprintf("%d bytes, %d files, %d directories, changed at %d.%09d", v.RBytes, v.RFiles, v.RSubdirs, v.RCtime.Sec, v.RCtime.Nsec)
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
}

// Location is an inode's entry in the index.
type Location struct {
	Dir  wire.Ino
	Name string
}
