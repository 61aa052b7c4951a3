package mds

// Where a name is. A directory as clients know it is one inode: its number is in leases, back-pointers,
// replies and paths, and its mode, group, ACLs and locks count. What is read, flushed and versioned as one
// is the dir that stores the name (dentry.dir). Operations speak of the first, and find names here only.
