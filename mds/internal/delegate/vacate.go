package delegate

import (
	"math"
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/wire"
)

const (
	// maxTenants is the most other clients that are asked to vacate a directory. With more it is shared.
	maxTenants = 8
	// maxVacated limits the caps and leases of one round. The next request for the delegation goes on.
	maxVacated = 4096
)

// tenants collects what other clients hold in a directory.
type tenants struct {
	*Service
	dir            *cache.Inode
	except         uint64
	recalls        []tenant
	leases         []*cache.Lease
	count, visited int // caps and leases; entries
}

type tenant struct {
	session *sessions.Session
	inos    []wire.Ino
}

// vacate asks the other clients to give up what keeps dir from being delegated to client. Nothing waits
// for that, and one that is using the directory ignores it. A client has no way to return a lease, so
// its leases are revoked once it has released the directory itself.
func (s *Service) vacate(dir *cache.Inode, client *sessions.Session) {
	if dir.Caps.Len() > maxTenants+1 || dir.IsStray() || s.Tree.Replicas.FragStats.Distributed(dir) {
		return
	}
	t := tenants{Service: s, dir: dir, except: client.ID()}
	if !t.addCaps(dir) || !t.addEntries(dir.Dir()) {
		return
	}
	for _, r := range t.recalls {
		s.Requests.Sessions.Send(r.session, 0, 0, &wire.Recall{Max: math.MaxUint32, Vacate: &wire.Vacate{Inos: r.inos}})
	}
	for _, l := range t.leases {
		s.Requests.Caps.Leases.Revoke(l)
	}
}

// mayAsk returns the session of a client that can vacate, or nil.
func (t *tenants) mayAsk(client uint64) *sessions.Session {
	s := t.Requests.Sessions.Get(client)
	if s == nil || s.State() != sessions.Open || s.Features&wire.ClientVacate == 0 {
		return nil
	}
	return s
}

// addCaps reports false if asking would be in vain.
func (t *tenants) addCaps(in *cache.Inode) bool {
	for _, rec := range in.Caps.All() {
		if rec.Client == t.except {
			continue
		}
		i := slices.IndexFunc(t.recalls, func(r tenant) bool { return r.session.ID() == rec.Client })
		if i < 0 {
			s := t.mayAsk(rec.Client)
			if i = len(t.recalls); s == nil || i == maxTenants {
				return false
			}
			t.recalls = append(t.recalls, tenant{s, []wire.Ino{t.dir.Ino()}})
		}
		t.count++
		if in != t.dir {
			t.recalls[i].inos = append(t.recalls[i].inos, in.Ino())
		}
	}
	return true
}

func (t *tenants) addEntries(d *cache.Dir) bool {
	for _, dn := range d.All {
		// While another client has the directory itself it may well stay, so no long search pays.
		if t.visited++; t.count >= maxVacated || t.visited > maxVacated && t.dir.Caps.Len() > 1 {
			break
		}
		for _, l := range dn.Leases() {
			if id := l.Holder.ID(); id != t.except && t.dir.Caps.Get(id) == nil && t.mayAsk(id) != nil {
				t.leases, t.count = append(t.leases, l), t.count+1
			}
		}
		switch in := dn.Inode(); {
		case in == nil:
		case dn.IsFrag():
			if in.Dir() != nil && !t.addEntries(in.Dir()) {
				return false
			}
		case in.Primary() == dn && !t.addCaps(in):
			return false
		}
	}
	return true
}
