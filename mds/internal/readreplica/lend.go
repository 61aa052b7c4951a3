package readreplica

import (
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/wire"
)

const (
	// These two are multiplied by Config.MinLoad, which gives 5 intervals and 8 reads by default.
	quietIntervals = 20 // since the last change of what is published
	readsForLoan   = 32

	loadsIntervals = 3   // for which the ranks' loads are valid
	readerLoad     = 0.2 // what a new reader counts for, until it shows in the loads

	maxCounted = 4096

	// Bounds of the caps under one loan.
	minLoan, maxLoan = 1 << 10, 1 << 14
)

// lender chooses the clients that get loans, and their replicas.
type lender struct {
	loads      []float64 // by rank
	loadsUntil int64
	byClient   recentReads[uint64]
	byDir      recentReads[wire.Ino]
}

// recentReads counts those of quiet directories, for up to maxCounted keys.
type recentReads[K comparable] map[K]int

func (r recentReads[K]) add(key K) int {
	if r[key] > 0 || len(r) < maxCounted {
		r[key]++
	}
	return r[key]
}

func (r recentReads[K]) decay() {
	for key, n := range r {
		r[key] = n * 3 / 4
		if n <= 1 {
			delete(r, key)
		}
	}
}

func (l *lender) tick() {
	l.byClient.decay()
	l.byDir.decay()
}

// assign returns the idlest rank, which may be this one.
func (l *lender) assign() wire.Rank {
	idlest := slices.Index(l.loads, slices.Min(l.loads))
	l.loads[idlest] += readerLoad
	return wire.Rank(idlest)
}

// SetLoads takes the load of each rank. Rank 0 sends those only to ranks that have recently been busy.
func (s *Service) SetLoads(loads []float64) {
	self := int(s.Env.Rank)
	if self < len(loads) && (s.Caps.Publication.Bytes() > 0 || slices.Min(loads) < loads[self]/2) {
		s.lender.loads = slices.Clone(loads)
		s.lender.loadsUntil = s.after(loadsIntervals)
	}
}

// mayRead reports whether a client may see any inode. A replica cannot tell where one is in the tree.
func mayRead(client *sessions.Session) bool {
	return client.Policy == nil || !client.Policy.HasPath() && client.Policy.Snapshot().ID == 0
}

// quiet reports whether in has not changed for a while.
func (s *Service) quiet(in *cache.Inode) bool {
	now, changed := s.Env.Wall, in.Attr().Ctime
	ageNs := float64(now.Sec-changed.Sec)*1e9 + float64(now.Nsec) - float64(changed.Nsec)
	return ageNs >= quietIntervals*s.cfg.MinLoad*float64(s.cfg.IntervalNs)
}

// Reading precedes the reply to a listing of dir, or to a lookup there that has found an inode or nil.
// It may offer the client a loan, and extends its loan to what it reads.
func (s *Service) Reading(client *sessions.Session, dir, found *cache.Inode) {
	s.offerLoan(client, dir)
	s.Caps.Publication.Extend(client, dir, dir)
	if found != nil {
		s.Caps.Publication.Extend(client, found, dir)
	}
}

func (s *Service) offerLoan(client *sessions.Session, dir *cache.Inode) {
	l := &s.lender
	switch {
	case s.Env.Now >= l.loadsUntil || s.paused() || s.Cache.Crowded():
		return
	case client.Borrows || client.State() != sessions.Open || client.Features&wire.ClientLoanZones == 0:
		return
	case !mayRead(client) || !s.quiet(dir):
		return
	}
	reads := max(l.byClient.add(client.ID()), l.byDir.add(dir.Ino()))
	if s.publisher.above[dir.Ino()] || float64(reads) >= readsForLoan*s.cfg.MinLoad {
		share := s.cfg.MaxCaps / len(s.Sessions.All())
		s.Caps.Publication.Lend(client, l.assign(), min(max(share, minLoan), maxLoan))
	}
}
