package keyring

import "slices"

// maxDepartures bounds Ring.Departures.
const maxDepartures = 1024

// Departure records what a host took with it when its monitor or its server was removed.
type Departure struct {
	_msgpack struct{} `msgpack:",as_array"`
	Host     string
	Removed  bool     // false: only its monitor was removed, and it is still a server
	CA       uint64   // the generation of the newest CA whose key it may hold
	HoldsCA  bool     // it ran a monitor
	Revoked  []string // the keys and tokens that its removal revoked
}

// Holds reports whether the host's disk has the key of a CA that the ring trusts.
func (r *Ring) Holds(d Departure) bool { return d.HoldsCA && d.CA >= r.Generation }

// FormerMonitor returns the record of a server that has given up its monitor.
func (r *Ring) FormerMonitor(host string) (Departure, bool) {
	if i := slices.IndexFunc(r.Departures, func(d Departure) bool { return d.Host == host && !d.Removed }); i >= 0 {
		return r.Departures[i], true
	}
	return Departure{}, false
}

// ExposedBy lists the removed servers whose disks have the key of a CA that the ring trusts.
func (r *Ring) ExposedBy() (hosts []string) {
	for _, d := range r.Departures {
		if d.Removed && r.Holds(d) && !slices.Contains(hosts, d.Host) {
			hosts = append(hosts, d.Host)
		}
	}
	return hosts
}

// WentWithServer reports whether the removal of a server has revoked a key or token of this name.
func (r *Ring) WentWithServer(name string) bool {
	return slices.ContainsFunc(r.Departures, func(d Departure) bool { return slices.Contains(d.Revoked, name) })
}

// depart replaces the record of the host's former monitor. At the limit it forgets the oldest
// harmless record. If there is none, the oldest goes: the newer ones keep the warning alive.
func (r *Ring) depart(d Departure) {
	list := slices.DeleteFunc(slices.Clone(r.Departures), func(o Departure) bool { return o.Host == d.Host && !o.Removed })
	if len(list) >= maxDepartures {
		i := max(0, slices.IndexFunc(list, func(o Departure) bool { return !r.Holds(o) }))
		list = slices.Delete(list, i, i+1)
	}
	r.Departures = append(list, d)
}
