package inode

import (
	"github.com/capstan-fs/capstan/wire"
)

// The rank revokes nothing from the author of a change of entries. So between such a request and its
// reply, the cache may be older than what other clients see, whatever caps and leases cover it.

// heldTrust is how long the cache answers for a name after a request with ReqHold was sent. The rank's
// hold begins later and lasts longer.
const heldTrust = int64(wire.MaxChangeHold / 2)

// ownChange stands for the unanswered requests that change one name.
type ownChange struct {
	requests   int
	trustUntil int64  // 0 unless the rank hides the change from others
	link       uint64 // the session's LinkGen: a hold ends with its rank
}

// BeginOwnChange precedes a request that changes an entry of the directory. With held it has ReqHold.
func (in *Inode) BeginOwnChange(name string, held bool) {
	d := in.AsDir()
	if d.own == nil {
		d.own = map[string]ownChange{}
	}
	c := ownChange{requests: d.own[name].requests + 1, link: in.At.LinkGen}
	if held && c.requests == 1 {
		c.trustUntil = in.table.Env.Now() + heldTrust
	}
	d.own[name] = c
}

// EndOwnChange follows when that request has ended.
func (in *Inode) EndOwnChange(name string) {
	d := in.Dir
	c := d.own[name]
	c.requests--
	if c.requests > 0 {
		d.own[name] = c
		return
	}
	delete(d.own, name)
	if len(d.own) == 0 {
		d.own = nil
	}
}

// HasOwnChanges reports whether in is a directory with such a request.
func (in *Inode) HasOwnChanges() bool { return in.Dir != nil && len(in.Dir.own) > 0 }

// MayHaveChanged reports whether other clients may already see this client's change of a name.
func (in *Inode) MayHaveChanged(name string) bool {
	if !in.HasOwnChanges() {
		return false
	}
	c, changing := in.Dir.own[name]
	return changing && (in.table.Env.Now() >= c.trustUntil || c.link != in.At.LinkGen || !in.At.IsOpen())
}
