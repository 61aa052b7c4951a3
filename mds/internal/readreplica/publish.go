package readreplica

import (
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

const (
	// cacheShare is the part of the cache, as a divisor, that published inodes may pin. A rank's store
	// may take as much again.
	cacheShare = 8

	// A withdrawal costs a revoke for each loan, and is counted as at least minCost. Above maxCost in one
	// interval, publishing does more harm than good.
	minCost, maxCost = 256, 64 * 256

	// Times, in intervals.
	pauseIntervals  = 10 // after too many changes
	lingerIntervals = 10 // after the last loan
	fullIntervals   = 60 // then a full publication makes room for what is read now
	returnIntervals = 1  // that an export waits for loans

	returnPollNs = 10e6
	waitLoans    = "clients return the caps that they have from read replicas"
)

// publisher decides for how long inodes stay published.
type publisher struct {
	replicas    []wire.Rank       // that have fetched pages
	above       map[wire.Ino]bool // the listed directories and their ancestors; a rename outdates it
	fetches     int               // in progress
	cost        int               // of this interval's withdrawals
	began       int64
	lastLoan    int64
	pausedUntil int64
}

func (s *Service) paused() bool {
	return s.Env.Now < s.publisher.pausedUntil || s.Caps.Publication.Clearing()
}

func (s *Service) full() bool { return s.Caps.Publication.Bytes() >= s.Cache.Limit()/cacheShare }

// pause recalls the loans. The publication is cleared if they all return meanwhile.
func (s *Service) pause(intervals int64) {
	if p := &s.publisher; s.Env.Now >= p.pausedUntil {
		p.pausedUntil = s.after(intervals)
		s.Caps.Publication.RecallLoans()
	}
}

// clearIfUnused reports whether it has cleared the publication.
func (s *Service) clearIfUnused() bool {
	p, published := &s.publisher, s.Caps.Publication
	if published.Bytes() == 0 {
		p.began = s.Env.Now
		return false
	}
	if s.full() && p.began < s.after(-fullIntervals) {
		p.began = s.Env.Now
		s.pause(returnIntervals)
	}
	if published.Loans() > 0 {
		p.lastLoan = s.Env.Now
		return false
	}
	if !s.paused() && p.lastLoan > s.after(-lingerIntervals) {
		return false
	}
	published.Clear()
	p.replicas = nil
	clear(p.above)
	return true
}

func (s *Service) notifyReplicas(m *wire.PageNotice) {
	p := &s.publisher
	for _, rank := range p.replicas {
		if s.Env.PeerActive(rank) {
			s.send(rank, 0, m)
		}
	}
	if m.Withdrawn == 0 {
		return
	}
	s.counts.Withdrawn++
	p.cost += max(minCost, s.Caps.Publication.Loans())
	if p.cost > maxCost {
		s.pause(pauseIntervals)
	}
}

// listed notes that a replica gets entries of dir.
func (p *publisher) listed(dir *cache.Inode, replica wire.Rank) {
	if !slices.Contains(p.replicas, replica) {
		p.replicas = append(p.replicas, replica)
	}
	for ; dir != nil && !p.above[dir.Ino()]; dir = dir.Parent() {
		p.above[dir.Ino()] = true
	}
}

// exportWait is the state of an export, which waits for loans only once.
type exportWait struct{ until int64 }

// BeforeExport has the loans returned if published inodes are below root. That is far cheaper than to
// withdraw each of them, which the export does with those that remain.
func (s *Service) BeforeExport(q *request.Request, root *cache.Inode) errno.Code {
	if root.IsFrag() && root.Parent() != nil {
		root = root.Parent() // nobody keeps Fs on it while a fragment moves
	}
	if s.publisher.above[root.Ino()] && !root.NeverFilled() {
		wait := request.State[exportWait](q)
		if wait.until == 0 {
			wait.until = s.after(returnIntervals)
			s.pause(returnIntervals)
		}
		if s.Env.Now < wait.until {
			return q.ParkUntil(s.Env.Now+returnPollNs, waitLoans)
		}
	}
	s.Caps.Publication.Withdraw(root)
	return errno.OK
}
