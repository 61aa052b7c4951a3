package wire

import (
	"fmt"
	"slices"
)

// Role says what the holder of a key may do.
type Role uint8

// Roles. They are stored in certificates and in the monitors' state.
const (
	RoleClient Role = iota + 1 // mounts
	RoleAdmin                  // mounts and administers
	RoleDaemon                 // also serves as a monitor, OSD or MDS
)

var roleNames = []string{RoleClient: "client", RoleAdmin: "admin", RoleDaemon: "daemon"}

func (r Role) String() string {
	if r == 0 || int(r) >= len(roleNames) {
		return fmt.Sprintf("role%d", uint8(r))
	}
	return roleNames[r]
}

// ParseRole is the inverse of Role.String.
func ParseRole(s string) (Role, error) {
	if i := slices.Index(roleNames, s); i > 0 {
		return Role(i), nil
	}
	return 0, fmt.Errorf("there is no role %q: use client, admin or daemon", s)
}

// KeyID identifies a key. Unlike a name, it is never reused: it is the epoch of the keyring that
// added the key.
type KeyID uint64

// Identity is what a certificate states about the holder of a key.
type Identity struct {
	_msgpack   struct{} `msgpack:",as_array"`
	Key        KeyID
	Name       string
	Role       Role
	Path       string // clean and absolute; empty: the whole file system
	ReadOnly   bool
	RootSquash bool
	Snapshots  bool `wire:"optional,3"` // see MaySnapshot
}

// KeyMap lists the keys in force. It lists these and not the revoked ones, so that its size does
// not grow with the cluster's history.
type KeyMap struct {
	_msgpack    struct{} `msgpack:",as_array"`
	Epoch       uint64
	Required    bool    // connections without a key are refused
	DaemonsOnly bool    // it covers only daemon keys, which is all that clients and tools meet
	Keys        []KeyID // ascending

	TicketSecret [32]byte `wire:"optional"` // of file tickets; only daemon keys get it

	CA               uint64   `wire:"optional,3"` // the generation of the cluster's CA; 0 for the first
	NextCA           uint64   `wire:"optional,3"` // that of the CA which is replacing it, or 0
	NextTicketSecret [32]byte `wire:"optional,3"` // goes with NextCA
}

// Retired reports whether the CA of a generation is no longer trusted. A generation is an epoch, so
// a CA that is newer than the map is not retired.
func (m *KeyMap) Retired(generation uint64) bool {
	return generation <= m.Epoch && generation != m.CA && (m.NextCA == 0 || generation != m.NextCA)
}

// Revoked reports whether the key was revoked. A key that is newer than the map is in force.
func (m *KeyMap) Revoked(id *Identity) bool {
	if uint64(id.Key) > m.Epoch || m.DaemonsOnly && id.Role != RoleDaemon {
		return false
	}
	_, found := slices.BinarySearch(m.Keys, id.Key)
	return !found
}
