package wire

// Expect names the facts on which a client has checked a request's permission. If one no longer
// holds, the rank changes nothing and answers EAGAIN.
type Expect struct {
	_msgpack struct{} `msgpack:",as_array"`
	Name     *Ino     // unlink, rmdir, rename: the inode of Name, 0 for none; nil: any
	NewName  *Ino     // rename: the same for NewName
	Owner    bool     // setattr, setxattr, rmxattr: the request's UID owns the inode

	Unused *Unused `wire:"optional"` // unlink; it has its own errors
	// OneRank, for a rename: this rank has both names, so it can give a lease on the new one.
	OneRank bool `wire:"optional"`
	// Contents are those of the file that an unlink or rename removes; else the answer is ECANCELED.
	Contents *Contents `wire:"optional,4"`
}

// InodeFlags are the flags of chattr(1), with Linux's values.
type InodeFlags uint32

// Inode flags.
const (
	InodeImmutable  InodeFlags = 0x10
	InodeAppendOnly InodeFlags = 0x20
)

// InodeFlagsXattr is the hidden xattr that stores the flags. A client shows them in it as a decimal number.
const InodeFlagsXattr = "ceph.inode.flags"

// AllowsSetattr reports whether the fields of set may change. An append-only inode may be
// touched, and loses its set-id bits when it is written.
func (f InodeFlags) AllowsSetattr(set SetMask) bool {
	const explicit = SetMode | SetUID | SetGID | SetSize | SetAtime | SetMtime | SetBtime
	const touch = SetAtimeNow | SetMtimeNow
	switch {
	case f&InodeImmutable != 0:
		return set&(explicit|touch) == 0
	case f&InodeAppendOnly != 0:
		return set&explicit == 0 && (set&touch == 0 || set&touch == touch)
	}
	return true
}

// AllowsOpen reports whether the inode may be opened with these flags of open(2).
func (f InodeFlags) AllowsOpen(flags uint32) bool {
	const oAccMode, oTrunc, oAppend = 0o3, 0o1000, 0o2000
	if f == 0 || flags&(oAccMode|oTrunc) == 0 {
		return true
	}
	return f == InodeAppendOnly && flags&(oAppend|oTrunc) == oAppend
}
