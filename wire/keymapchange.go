package wire

import (
	"fmt"
	"slices"
)

// KeyMapChange stands for a KeyMap whose predecessor was sent on the same connection. A cluster may have a key
// for each volume on each node, and these come and go all the time.
type KeyMapChange struct {
	_msgpack struct{} `msgpack:",as_array"`
	Base     uint64   // the epoch of the predecessor
	Next     *KeyMap  // its Keys are only the added ones
	Revoked  []KeyID  // ascending
}

// ChangeSince describes m, given an earlier map. It returns nil if a key has come back, as after a restore.
func (m *KeyMap) ChangeSince(old *KeyMap) *KeyMapChange {
	change, rest := &KeyMapChange{Base: old.Epoch, Next: new(*m)}, m.Keys
	for _, id := range old.Keys {
		switch {
		case len(rest) == 0 || rest[0] > id:
			change.Revoked = append(change.Revoked, id)
		case rest[0] < id:
			return nil
		default:
			rest = rest[1:]
		}
	}
	change.Next.Keys = rest
	return change
}

// Apply returns the map that follows m, which may be nil.
func (c *KeyMapChange) Apply(m *KeyMap) (*KeyMap, error) {
	if m == nil || m.Epoch != c.Base || c.Next == nil {
		return nil, fmt.Errorf("wire: a change of key map %d, which is not the last one", c.Base)
	}
	next := new(*c.Next)
	next.Keys = slices.Concat(m.Keys, c.Next.Keys)
	if len(c.Revoked) > 0 {
		next.Keys = slices.DeleteFunc(next.Keys, func(id KeyID) bool {
			_, revoked := slices.BinarySearch(c.Revoked, id)
			return revoked
		})
	}
	return next, nil
}
