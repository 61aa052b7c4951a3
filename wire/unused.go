package wire

import "slices"

// Unused is the condition of a purge's unlink. If it does not hold, the rank changes nothing:
//
//	ECANCELED    the name leads to another inode, or a time of the inode is too recent
//	EBUSY        another client has a cap, and was asked to release it unless it uses the file
//	EINPROGRESS  after a migration, clients may have yet to report that they have the file open
type Unused struct {
	_msgpack struct{} `msgpack:",as_array"`
	Ino      Ino
	Since    Time   // atime, mtime and ctime are not after this
	OwnCtime Time   // a later ctime that does not count: the purge has removed another link
	AgedCap  uint64 // a cap on Ino that the client has held for two session validities; 0: none
	DryRun   bool   // answer EEXIST instead of unlinking
}

// Holds reports whether the times of a meet the condition.
func (u *Unused) Holds(a *Attr) bool {
	old := func(t Time) bool { return MaxTime(t, u.Since) == u.Since }
	return old(a.Atime) && old(a.Mtime) && (old(a.Ctime) || a.Ctime == u.OwnCtime)
}

// Condition returns the condition of an unlink, or nil.
func (r *Request) Condition() *Unused {
	if r.Expect == nil {
		return nil
	}
	return r.Expect.Unused
}

// AtLevel1 returns what a rank of level 1 is sent. It would ignore a condition, so it gets an
// invalid part instead, which it refuses.
func (m *Prepare) AtLevel1() Message {
	if !slices.ContainsFunc(m.Inodes, func(c InodeChange) bool { return c.Unused != nil }) {
		return m
	}
	invalid := *m
	invalid.Inodes = []InodeChange{{}}
	return &invalid
}
