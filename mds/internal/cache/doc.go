// Package cache holds a rank's inodes, dentries and dirfrags. It reads them from objects and from
// the journal, writes them back, and keeps them within a memory budget.
//
//	Inode ──Dir()──▶ Dir ──Lookup()──▶ Dentry ──Inode()──▶ Inode
//	      ◀─Inode()─     ◀────Dir()───        ◀─Primary()─
//
// The links, pins, dirty lists, I/O state and the memory account change only through this package.
// The exported fields of its objects (records, locks, caps, stamps) belong to the protocols above.
// An update changes them in place and names the objects in a Change, which it journals in that step.
//
// A primary dentry embeds its inode's record. It is bare while that inode is not cached. A stub is a
// directory whose contents were replayed but whose inode was not read yet. A foreign dentry links
// to an inode of another rank.
//
// A dirfrag is complete if all its entries are cached, which listings, splits and exports need. All
// else reads single names (names.go), and any unused dentry can be evicted (loose.go).
package cache
