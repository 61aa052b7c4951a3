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
//
// # Reading
//
// A rank caches a small part of a large file system, so reading from the OSDs is the normal case.
// No memory is kept for a file that is not in use. Each operation reads only this:
//
//   - lookup, create, unlink, rename: the one entry with its inode, and the header if that is
//     missing.
//   - use of a hard-linked file: also its one entry in a links directory.
//   - use of an inode by number: its index entry, then its dentry; the same for each uncached
//     ancestor.
//   - readdir, rmdir, split, merge, export: the whole dirfrag, which has at most `mds_dir_split`
//     entries.
//   - first use of a fragmented directory: the list of its fragments, which stays while the
//     directory is cached.
//
// A changed dentry stays cached until its object is written. So the object is right about every
// name that is not cached, and the read of a name waits for no write. Requests for the same name
// share one read. The names of queued asynchronous requests are read 256 at a time.
//
// Once a dirfrag has had one miss for every 20 entries, the rank reads the rest of it in the
// background. It does so only for up to 16 384 entries, and if the cache then stays under three
// quarters of its budget.
//
// Links directories never split and may hold many millions of files. A rank that must stop reads
// them 256 entries at a time. A new entry there needs no read, because an inode has only one
// primary dentry.
//
// # Eviction
//
// Two lists order the cache by last use.
//
//   - Inodes leave once they are clean and have no cap, lock, request or cached child. In a
//     complete dirfrag the dentry stays behind, bare, so that a listing needs no second read of the
//     names.
//   - Dentries without an inode are bare ones, hard links, and names that were found to be absent.
//     They may take a quarter of a full cache. Evicting one makes its dirfrag incomplete. A
//     request, split or export that needs a complete dirfrag keeps it so.
//
// If nothing is clean, the rank writes the oldest dirty dirfrags. If caps fill the cache, it
// recalls them, and if that is too slow it holds requests back.
//
// # Cookies
//
// A name's position in a listing is its 62-bit hash, or the next free number. A create in an
// incomplete dirfrag cannot see that an uncached name has the same one. When the rank has both in
// memory, it gives the one that changed last a new cookie and writes it. That happens before any
// listing shows both.
package cache
