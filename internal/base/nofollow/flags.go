package nofollow

import "golang.org/x/sys/unix"

// protections are the flags of chattr(1) that Capstan has. statx(2) and the ioctls use the same bits.
const protections = unix.STATX_ATTR_IMMUTABLE | unix.STATX_ATTR_APPEND

// Flags returns the immutable and append-only flags, if the file system shows them to statx(2).
func (n *Node) Flags() (flags uint32, shown bool) {
	var st unix.Statx_t
	if unix.Statx(n.FD, "", unix.AT_EMPTY_PATH|unix.AT_STATX_DONT_SYNC, 0, &st) != nil {
		return 0, false
	}
	return uint32(st.Attributes & protections), st.Attributes_mask&protections != 0
}

// SetFlags replaces those two flags of a file or directory.
func (n *Node) SetFlags(flags uint32) error {
	if err := n.MakeReadable(); err != nil {
		return err
	}
	return Call("set the flags of chattr", func() error {
		old, err := unix.IoctlGetUint32(n.FD, unix.FS_IOC_GETFLAGS)
		if err != nil {
			return err
		}
		return unix.IoctlSetPointerInt(n.FD, unix.FS_IOC_SETFLAGS, int(old&^protections|flags))
	})
}
