package record

// An inode stores how much of its xattrs and links the statistics count. Versions before 0.3.0
// counted none, so their inodes begin to count with their next update, and nothing is subtracted
// that was never added.

// Charge returns what the statistics count for a file. Of a directory they count XattrBytes only.
func (v *Inode) Charge() Charge {
	if v.extra == nil {
		return Charge{Bytes: v.Size, XattrBytes: v.KeptBytes()}
	}
	c := Charge{Bytes: v.Size, XattrBytes: uint64(v.extra.XattrBytes) + v.KeptBytes(), Links: uint64(v.extra.Links)}
	if v.extra.ChargesOwners {
		c.Owners = v.Share()
	}
	return c
}

// Recount brings Charge up to date. It returns the difference, in which a decrease wraps around.
func (v *Inode) Recount() Rstat {
	var xattrBytes, links uint32
	for _, kv := range v.VisibleXattrs() {
		xattrBytes += uint32(len(kv.Key) + len(kv.Val))
	}
	if v.Nlink > 1 {
		links = v.Nlink - 1
	}
	old := v.Charge()
	delta := Rstat{RXattrBytes: uint64(xattrBytes) + v.KeptBytes() - old.XattrBytes, RLinks: uint64(links) - old.Links}
	if delta != (Rstat{}) {
		v.ensureExtra().XattrBytes, v.extra.Links = xattrBytes, links
		v.dropEmptyExtra()
	}
	return delta
}

// Edited reports whether a file in a links directory has a change that the directories of its links
// have yet to count in their RChange.
func (v *Inode) Edited() bool { return v.extra != nil && v.extra.Edited }

// SetEdited changes it.
func (v *Inode) SetEdited(edited bool) {
	v.ensureExtra().Edited = edited
	v.dropEmptyExtra()
}
