package keyring

import (
	"fmt"
	"slices"
	"sync"

	"github.com/capstan-fs/capstan/wire"
)

// Roster is the public part of a ring: a wire.KeyMap whose versions share their list of keys. Monitors,
// daemons and mounts hold a Roster, and only a new connection needs the flat map. A Roster is immutable.
type Roster struct {
	head wire.KeyMap // without Keys
	ids  idSet

	flatten sync.Once
	flat    *wire.KeyMap
}

// Roster returns the public part of the ring.
func (r *Ring) Roster(daemonsOnly bool) *Roster {
	roster := &Roster{head: wire.KeyMap{Epoch: r.Epoch, Required: r.Required, DaemonsOnly: daemonsOnly, CA: r.Generation}, ids: r.keys.all}
	if r.Next != nil {
		roster.head.NextCA = r.Next.Generation
	}
	if daemonsOnly {
		roster.ids = r.keys.daemons
	}
	return roster
}

// RosterOf returns the roster that a whole map describes.
func RosterOf(m *wire.KeyMap) *Roster {
	r := &Roster{head: *m, ids: sortedSet[wire.KeyID, ascending](slices.Clone(m.Keys))}
	r.head.Keys = nil
	return r
}

// WithSecrets returns the roster as a daemon gets it, with the secrets of file tickets.
func (r *Roster) WithSecrets(current, next [32]byte) *Roster {
	with := &Roster{head: r.head, ids: r.ids}
	with.head.TicketSecret = current
	with.head.NextTicketSecret = next
	return with
}

// Head returns the map without its keys. The caller must not change it.
func (r *Roster) Head() *wire.KeyMap { return &r.head }

// Len is the number of listed keys.
func (r *Roster) Len() int { return r.ids.Len() }

// Map returns the whole map, which is made once. The caller must not change it.
func (r *Roster) Map() *wire.KeyMap {
	r.flatten.Do(func() {
		r.flat = new(r.head)
		r.flat.Keys = slices.Collect(r.ids.All())
	})
	return r.flat
}

// Lists reports whether the roster names a key.
func (r *Roster) Lists(id wire.KeyID) bool {
	_, found := r.ids.Find(id)
	return found
}

// Revoked is wire.KeyMap.Revoked.
func (r *Roster) Revoked(id *wire.Identity) bool { return r.head.Revoked(id) && !r.Lists(id.Key) }

// Since lists the keys that were added and removed since an older roster. If one roster descends from
// the other, Since visits little more than those keys.
func (r *Roster) Since(old *Roster) (added, removed []wire.KeyID) { return r.ids.Since(old.ids) }

// ChangeSince describes r, given an earlier roster. It returns nil if a key has come back, as after a restore.
func (r *Roster) ChangeSince(old *Roster) *wire.KeyMapChange {
	change := &wire.KeyMapChange{Base: old.head.Epoch, Next: new(r.head)}
	change.Next.Keys, change.Revoked = r.Since(old)
	if added := change.Next.Keys; len(added) > 0 {
		for range old.ids.From(added[0]) { // a peer of 0.6.0 appends the added keys to its sorted list
			return nil
		}
	}
	return change
}

// After returns the roster that follows r, which may be nil.
func (r *Roster) After(c *wire.KeyMapChange) (*Roster, error) {
	if r == nil || r.head.Epoch != c.Base || c.Next == nil {
		return nil, fmt.Errorf("a change of key map %d, which is not the last one", c.Base)
	}
	next := &Roster{head: *c.Next, ids: r.ids}
	next.head.Keys = nil
	for _, id := range c.Next.Keys {
		next.ids = next.ids.With(id)
	}
	for _, id := range c.Revoked {
		next.ids = next.ids.Without(id)
	}
	return next, nil
}
