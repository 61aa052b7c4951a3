package wire

// Ownership is the user and group of an inode.
type Ownership struct{ UID, GID uint32 }

// NotRoot reports whether neither is 0. The rules for keys that squash root concern only those.
func (o Ownership) NotRoot() bool { return o.UID != 0 && o.GID != 0 }

// SafeForSquashed reports whether no rank refuses r to a key that squashes root, as far as one inode
// that r changes is concerned. A request for which that holds of all its inodes may be asynchronous.
func (r *Request) SafeForSquashed(in Ownership) bool {
	// A rank before 0.7.0 refuses every change of the user.
	changesUser := r.Op == OpSetattr && r.Set&SetUID != 0 && r.Attr.UID != in.UID
	setsRootGroup := r.Op == OpSetattr && r.Set&SetGID != 0 && r.Attr.GID == 0
	return in.NotRoot() && !changesUser && !setsRootGroup
}
