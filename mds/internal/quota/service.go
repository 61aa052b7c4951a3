// Package quota stores the limits of directories and hands out allowances, within which clients
// write and create. docs/internals/quotas.md describes the protocol.
package quota

import (
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/mds/internal/output"
	"github.com/capstan-fs/capstan/mds/internal/rstat"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/mds/internal/update"
	"github.com/capstan-fs/capstan/mds/internal/waits"
	"github.com/capstan-fs/capstan/wire"
)

const (
	recallAgainNs = 250e6 // a mount's successor has not seen the first recall
	idleNs        = 60e9
	maxRereads    = 3
)

// Deps are the components that a Service uses.
type Deps struct {
	Env       *env.Env
	Sessions  *sessions.Table
	Subtrees  *subtree.Table
	Peers     *output.Peers
	Updates   *update.Journal
	ReadStats func(dir wire.Ino, done func()) *rstat.Task
}

// Service keeps an account for each of the rank's quotas that is in use.
type Service struct {
	Deps
	accounts map[wire.Ino]*account
	timer    timer.Timer
	noticed  bool // this rank has changed a quota
}

type phase uint8

const (
	granting phase = iota
	recalling
	reading
	read // the next request begins the round
)

// account leads a ledger from one round to the next.
type account struct {
	ledger
	dir      *cache.Inode
	phase    phase
	seq      uint64 // of the last recall
	deadline int64  // of the recall; after the read, when the account is idle
	waiters  waits.List
}

// New returns a service without accounts.
func New(deps Deps) *Service {
	s := &Service{Deps: deps, accounts: map[wire.Ino]*account{}}
	s.Subtrees.Watch(func(_, _ *subtree.Row) { // a directory may have left
		if len(s.accounts) > 0 {
			s.Env.Timers.Advance(&s.timer, s.Env.Now+1)
		}
	})
	return s
}

func (s *Service) account(dir *cache.Inode) *account {
	a := s.accounts[dir.Ino()]
	if a == nil {
		a = &account{ledger: ledger{holders: map[uint64]holding{}}}
		s.accounts[dir.Ino()] = a
	}
	if a.dir != dir { // it may have been with another rank
		a.dir = dir
		s.recall(a)
	}
	return a
}

// recall ends a round.
func (s *Service) recall(a *account) {
	a.recall()
	a.phase, a.seq, a.deadline = recalling, s.Env.NewID(), s.Env.Now+s.Sessions.Times.Revoke
	s.Env.Timers.Advance(&s.timer, s.Env.Now+recallAgainNs)
	s.sendRecalls(a)
	s.readIfReleased(a)
}

func (s *Service) sendRecalls(a *account) {
	for _, id := range a.awaited() {
		switch client := s.Sessions.Get(id); {
		case client == nil || !client.Alive():
			a.release(id, holding{})
		case a.phase == recalling && s.Env.Now >= a.deadline:
			s.Env.Warnf("%v has not returned its allowance of the quota of %v", client.Instance, a.dir)
			a.release(id, holding{})
		default:
			s.Sessions.Send(client, 0, 0, &wire.QuotaRecall{Ino: a.dir.Ino(), Seq: a.seq})
		}
	}
}

// OnRelease takes a client's answer to a recall.
func (s *Service) OnRelease(client *sessions.Session, m *wire.QuotaRelease) {
	if a := s.accounts[m.Ino]; a != nil && a.phase == recalling && a.seq == m.Seq {
		a.release(client.ID(), holding{busy: m.Busy, unlinked: m.Unlinked})
		s.readIfReleased(a)
	}
}

func (s *Service) readIfReleased(a *account) {
	if a.recalled == 0 {
		s.readUsage(a, maxRereads)
	}
}

// readUsage repeats a read that was slow enough to have given up on some rank.
func (s *Service) readUsage(a *account, rereads int) {
	seq, late := a.seq, s.Env.Now+rstat.TimeoutNs*3/4
	a.phase = reading
	s.ReadStats(a.dir.Ino(), func() {
		switch {
		case a.seq != seq:
		case s.Env.Now >= late && rereads > 0:
			s.readUsage(a, rereads-1)
		default:
			a.phase, a.deadline = read, s.Env.Now+idleNs
			a.waiters.Wake()
		}
	})
}

// Run repeats recalls, and closes the accounts that are idle or whose directory has left.
func (s *Service) Run() {
	if !s.timer.Due(s.Env.Now) {
		return
	}
	var next int64
	for _, ino := range slices.Sorted(maps.Keys(s.accounts)) {
		a := s.accounts[ino]
		resting := a.phase == granting || a.phase == read
		switch idle := resting && s.Env.Now >= a.deadline; {
		case a.dir.Dropped(), idle && len(a.holders) == 0:
			delete(s.accounts, ino)
			a.recall()
			a.seq = 0
			s.sendRecalls(a)
			a.waiters.Wake()
		case resting && !idle:
			next = timer.Earliest(next, a.deadline)
		default:
			if idle {
				s.recall(a)
			} else if a.phase == recalling {
				s.sendRecalls(a)
				s.readIfReleased(a)
			}
			next = timer.Earliest(next, s.Env.Now+recallAgainNs)
		}
	}
	s.Env.Timers.Set(&s.timer, next)
}

// NotifyClients tells this rank's clients that a quota has changed.
func (s *Service) NotifyClients() {
	for _, client := range s.Sessions.All() {
		if client.Alive() && client.Features&wire.ClientQuota != 0 {
			s.Sessions.Send(client, 0, 0, &wire.QuotaNotice{})
		}
	}
}

// PeerUp repeats the notice to rank 0, which may have been lost.
func (s *Service) PeerUp(peer wire.Rank) {
	if s.noticed && peer == 0 && s.Env.Rank != 0 {
		s.Peers.Send(0, 0, &wire.QuotaNotice{})
	}
}
