package auth

import (
	"fmt"
	"slices"
	"time"

	"github.com/capstan-fs/capstan/internal/shell/auth/keyring"
	"github.com/capstan-fs/capstan/wire"
)

// seedSpan bounds the time in which `capstan init` creates its two keys and its token.
const seedSpan = time.Second

// Server describes a server that is about to be removed.
type Server struct {
	Name    string
	Key     string // the name of its daemon key; empty if that name now belongs to another server
	Monitor bool   // it runs one
}

// Removal is what the removal of a server does to the credentials that it held.
type Removal struct {
	Revoked []string `json:"revoked"`
	// HoldsCA says that its disk has the CA's key, which stays valid until the CA is replaced.
	HoldsCA bool `json:"holds_ca"`
}

// PlanRemoval returns what RemoveServer would do, or why it would refuse.
func (a *Authority) PlanRemoval(caller *wire.Identity, s Server) (Removal, error) {
	ring := a.mon.Ring()
	if ring == nil {
		return Removal{}, nil
	}
	d, err := departureOf(ring, caller, s)
	return Removal{Revoked: d.Revoked, HoldsCA: ring.Holds(d)}, err
}

// RemoveServer revokes the keys and tokens of a server. It may be repeated after an error.
func (a *Authority) RemoveServer(caller *wire.Identity, s Server) (Removal, error) {
	a.editing.Lock()
	defer a.editing.Unlock()
	ring := a.mon.Ring()
	if ring == nil {
		return Removal{}, nil
	}
	d, err := departureOf(ring, caller, s)
	if err != nil {
		return Removal{}, err
	}
	if a.mon.Finalized() {
		if err := a.commit(keyring.Edit{Depart: &d}); err != nil {
			return Removal{}, err
		}
	} else {
		a.departed = append(a.departed, d.Revoked...)
	}
	for _, name := range d.Revoked {
		if err := a.commit(keyring.Edit{Revoke: name}); err != nil {
			return Removal{}, err
		}
	}
	return Removal{Revoked: d.Revoked, HoldsCA: ring.Holds(d)}, nil
}

// RemoveMonitor records that a host keeps the CA's key on its disk, for the day when it is removed.
func (a *Authority) RemoveMonitor(name string) error {
	a.editing.Lock()
	defer a.editing.Unlock()
	ring := a.mon.Ring()
	if ring == nil || !a.mon.Finalized() {
		return nil
	}
	return a.commit(keyring.Edit{Depart: &keyring.Departure{Host: name, HoldsCA: true, CA: ring.Newest()}})
}

// departureOf lists the server's daemon key last, because the others are found through it.
func departureOf(ring *keyring.Ring, caller *wire.Identity, s Server) (keyring.Departure, error) {
	d, _ := ring.FormerMonitor(s.Name)
	d.Host, d.Removed = s.Name, true
	if s.Monitor {
		d.HoldsCA, d.CA = true, ring.Newest()
	}
	own, found := ring.ByName(s.Key)
	if !found || own.Identity.Role != wire.RoleDaemon {
		return d, nil
	}
	keys, joined := []keyring.Key{own}, own.Created
	if admin, founder := foundersAdminKey(ring, own); founder {
		keys, joined, d.HoldsCA = []keyring.Key{admin, own}, joined+seedSpan.Microseconds(), true
	}
	for _, t := range ring.Tokens {
		printedThere := slices.ContainsFunc(keys, func(k keyring.Key) bool { return k.Identity.Key == t.Creator })
		mayHaveUsed := !t.ClientOnly && t.Created <= joined
		if (printedThere || mayHaveUsed) && t.Expires > time.Now().Add(time.Second).UnixMicro() {
			d.Revoked = append(d.Revoked, t.Name())
		}
	}
	for _, k := range keys {
		if caller != nil && caller.Key == k.Identity.Key {
			return d, fmt.Errorf("removing server %s revokes key %q, which this command uses: run it on another server, "+
				"or with a new key from `capstan auth create NAME --role admin --out FILE`", s.Name, k.Identity.Name)
		}
		d.Revoked = append(d.Revoked, k.Identity.Name)
	}
	return d, nil
}

// foundersAdminKey returns the key "admin" if `capstan init` made it together with a daemon key.
// They are then the two oldest keys.
func foundersAdminKey(ring *keyring.Ring, daemon keyring.Key) (keyring.Key, bool) {
	var oldest []keyring.Key
	for k := range ring.Keys() {
		if oldest = append(oldest, k); len(oldest) == 2 {
			first := oldest[0]
			return first, first.Identity.Name == "admin" && first.Identity.Role == wire.RoleAdmin && k.Identity.Key == daemon.Identity.Key
		}
	}
	return keyring.Key{}, false
}
