package issuer

import (
	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/wire"
)

// Delegations tracks the directories on which Fx is issued. Their holders change entries, and the
// inodes embedded in them, before the rank hears of it (D1).
type Delegations struct{ delegated }

// Delegate returns the cap that has Fx on a directory, or nil. dir may be nil or a file.
func Delegate(dir *cache.Inode) *caps.Record {
	if dir == nil || dir.Caps.LonerOf() == 0 || !dir.IsDir() { // the holder stays the loner (SO1)
		return nil
	}
	if rec := dir.Caps.Get(dir.Caps.LonerOf()); rec.Issued.Has(caps.FileExcl) {
		return rec
	}
	return nil
}

// Embedded reports whether a delegation of its parent would cover in.
func (c *Caps) Embedded(in *cache.Inode) bool {
	parent := in.Parent()
	return parent != nil && !parent.IsSystem() && (!in.IsDir() || !c.FragStats.Distributed(in))
}

// Grant adds Fx to the cap of s, if ifile allows it and no recall is waiting. A reply must show it.
func (d *Delegations) Grant(dir *cache.Inode, s *sessions.Session) bool {
	rec := dir.Caps.Get(s.ID())
	switch {
	case rec == nil || rec.Revoking() || rec.Stale || !rec.Pending.Has(caps.FileShared):
		return false
	case rec.Pending.Has(caps.FileExcl):
		return true
	case rec.Issued.Has(caps.FileCache):
		d.caps.ReadDelegations.Revoke(dir) // asynchronous changes would pass no lock that does so
		return false
	case d.awaited(dir) || !dir.Lock[cache.LockFile].Idle() || !d.caps.allowed(dir, rec).Has(caps.FileExcl):
		return false
	}
	rec.Show(caps.FileExcl)
	d.add(dir)
	return true
}

// ImplyRelease takes back the caps that s has given up with an asynchronous truncation of in.
func (d *Delegations) ImplyRelease(in *cache.Inode, s *sessions.Session) {
	if rec := in.Caps.Get(s.ID()); rec != nil && rec.Issued&wire.TruncateCaps != 0 {
		retained := rec.Issued &^ wire.TruncateCaps
		d.caps.OnUpdate(s, &wire.CapUpdate{Ino: in.Ino(), CapID: rec.ID, Mseq: rec.Mseq, Seq: rec.Seq, Retained: retained, Wanted: rec.Wanted,
			Writer: rec.Writer})
	}
}

// Imply records the cap that s has assumed on the inode of its asynchronous request.
func (d *Delegations) Imply(in *cache.Inode, s *sessions.Session, m *wire.Request) {
	c, implied := d.caps, m.ImpliedCap()
	rec := c.Ensure(in, s)
	rec.ID, rec.MaxSize, rec.Wanted = implied.ID, implied.MaxSize, m.Want&Issuable(in)
	rec.Keep = Delegate(in.Parent()).Keep
	Assume(rec, implied.Pending)
	in.NoteCap(rec)
	if implied.Pending.Has(caps.FileExcl) {
		excl, _ := locker.IFile.Table().State("excl")
		in.SetLoner(s.ID())
		c.Engine.Set(&in.Lock[cache.LockFile], excl)
	}
	if in.IsDir() {
		d.add(in)
		if Delegate(in.Parent()).Revoking() { // else a recall of a subtree might never end
			d.Revoke(in)
		}
	}
}
