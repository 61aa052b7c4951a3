// Package quota stores the limits of directories, users and groups. It hands out the allowances within
// which clients write and create. docs/internals/quotas.md describes the protocol.
package quota

import (
	"cmp"
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/census"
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
	Stats     *rstat.Tracker
	Census    *census.Census
	ReadStats func(dir wire.Ino, done func()) *rstat.Task
	PeekStats func(dir wire.Ino, done func()) *rstat.Task
}

// Service keeps an account for each of the rank's quotas that is in use.
type Service struct {
	Deps
	Changed func() // follows a change of any quota that the rank hears of; may be nil
	// Notifying precedes the notice to clients that a quota has changed. It may be nil.
	Notifying func()

	accounts map[key]*account
	timer    timer.Timer
	sweep    []key // the accounts that Run has yet to look at
	noticed  bool  // this rank has changed a quota
}

// key names the quota of a user or group in a directory, or with wire.Everyone the directory's own.
type key struct {
	dir   wire.Ino
	owner wire.Owner
}

func (s *Service) sortedAccounts() []key {
	return slices.SortedFunc(maps.Keys(s.accounts), func(a, b key) int {
		return cmp.Or(cmp.Compare(a.dir, b.dir), cmp.Compare(a.owner, b.owner))
	})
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
	reads    int    // of the usage, of which only the last counts
	waiters  waits.List
	probe    probe

	owner      wire.Owner
	terms      terms            // when the round began
	unverified wire.QuotaAmount // granted since the last exact read
	idle       bool             // nobody has asked since the recall
}

// New returns a service without accounts.
func New(deps Deps) *Service {
	s := &Service{Deps: deps, accounts: map[key]*account{}}
	s.Subtrees.Watch(func(_, _ *subtree.Row) { // a directory may have left
		if len(s.accounts) > 0 {
			s.Env.Timers.Advance(&s.timer, s.Env.Now+1)
		}
	})
	return s
}

func (s *Service) account(dir *cache.Inode, owner wire.Owner) *account {
	a := s.accounts[key{dir.Ino(), owner}]
	if a == nil {
		a = &account{owner: owner, ledger: ledger{holders: map[uint64]holding{}}}
		s.accounts[key{dir.Ino(), owner}] = a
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
	a.seq = s.Env.NewID()
	s.awaitReleases(a)
	s.sendRecalls(a)
	s.readIfReleased(a)
}

// join includes a client in the rounds. If one is about to begin, it waits for this client too, since
// the usage that it reads may no longer include the client's files.
func (s *Service) join(a *account, client *sessions.Session, uncounted bool) {
	switch isNew := a.join(client.ID()); {
	case a.phase == granting && uncounted:
		a.budget = wire.QuotaAmount{}
	case a.phase != granting && (isNew || uncounted) && !a.holders[client.ID()].recalled:
		a.await(client.ID())
		if a.phase != recalling {
			s.awaitReleases(a)
		}
		s.Sessions.Send(client, 0, 0, &wire.QuotaRecall{Ino: a.dir.Ino(), Owner: a.owner, Seq: a.seq})
	}
}

func (s *Service) awaitReleases(a *account) {
	a.phase, a.deadline = recalling, s.Env.Now+s.Sessions.Times.Revoke
	a.reads++
	s.Env.Timers.Advance(&s.timer, s.Env.Now+recallAgainNs)
}

func (s *Service) sendRecalls(a *account) {
	s.Env.Work(len(a.holders))
	for _, id := range a.awaited() {
		switch client := s.Sessions.Get(id); {
		case client == nil || !client.Alive():
			a.release(id, holding{})
		case !client.MayCache(): // silent for long: it finds the recall ahead of its next renewal
			s.Sessions.Send(client, 0, 0, &wire.QuotaRecall{Ino: a.dir.Ino(), Owner: a.owner, Seq: a.seq})
			a.release(id, holding{})
		case a.phase == recalling && s.Env.Now >= a.deadline:
			s.Env.Warnf("%v has not returned its allowance of the quota of %v", client.Instance, a.dir)
			a.release(id, holding{})
		default:
			s.Sessions.Send(client, 0, 0, &wire.QuotaRecall{Ino: a.dir.Ino(), Owner: a.owner, Seq: a.seq})
		}
	}
}

// OnRelease takes a client's answer to a recall.
func (s *Service) OnRelease(client *sessions.Session, m *wire.QuotaRelease) {
	h := holding{stays: m.Stay, busy: m.Busy, unlinked: m.Unlinked}
	if l := m.Listed; l != nil {
		h.files = l.Files[:min(len(l.Files), wire.MaxUnlinkedFiles)]
	}
	switch a := s.accounts[key{m.Ino, m.Owner}]; {
	case a == nil:
	case a.phase == recalling && a.seq == m.Seq:
		a.release(client.ID(), h)
		s.readIfReleased(a)
	case a.probe.seq == m.Seq:
		s.onPolled(a, client.ID(), h)
	}
}

func (s *Service) readIfReleased(a *account) {
	if a.recalled == 0 {
		s.readUsage(a, maxRereads)
	}
}

// readUsage repeats a read that was slow enough to have given up on some rank.
func (s *Service) readUsage(a *account, rereads int) {
	reads, late := a.reads, s.Env.Now+rstat.TimeoutNs*3/4
	a.phase = reading
	readStats := s.PeekStats
	if !a.mayPeek() {
		readStats, a.unverified = s.ReadStats, wire.QuotaAmount{}
	}
	readStats(a.dir.Ino(), func() {
		switch {
		case a.reads != reads:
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
	if len(s.sweep) == 0 && s.timer.Due(s.Env.Now) {
		s.Env.Timers.Stop(&s.timer)
		s.sweep = s.sortedAccounts()
	}
	for turn := s.Env.Turn(); len(s.sweep) > 0 && turn.Next(); s.sweep = s.sweep[1:] {
		if next := s.tend(s.sweep[0]); next != 0 {
			s.Env.Timers.Advance(&s.timer, next)
		}
	}
	if len(s.sweep) == 0 && s.timer.Due(s.Env.Now) { // it expired during the sweep
		s.Env.StepSoon()
	}
}

// tend returns when the account needs it again, or 0.
func (s *Service) tend(k key) (next int64) {
	a := s.accounts[k]
	if p := &a.probe; len(p.polled) > 0 && s.Env.Now >= p.pollEnd {
		s.endPoll(a)
	} else if len(p.polled) > 0 {
		next = p.pollEnd
	}
	resting := a.phase == granting || a.phase == read
	switch idle := resting && s.Env.Now >= a.deadline; {
	case a.dir.Dropped(), idle && len(a.holders) == 0:
		delete(s.accounts, k)
		a.recall()
		a.seq = 0
		a.reads++
		s.sendRecalls(a)
		a.waiters.Wake()
		a.probe.waiters.Wake()
		return 0
	case resting && !idle:
		return timer.Earliest(next, a.deadline)
	case idle:
		a.idle = true
		s.recall(a)
	case a.phase == recalling:
		s.sendRecalls(a)
		s.readIfReleased(a)
	}
	return timer.Earliest(next, s.Env.Now+recallAgainNs)
}

// notify tells all clients that a quota has changed.
func (s *Service) notify() {
	s.noticed = true
	s.NotifyClients()
	s.PeerUp(0)
}

// NotifyClients tells this rank's clients that a quota has changed.
func (s *Service) NotifyClients() {
	if s.Notifying != nil {
		s.Notifying()
	}
	if s.Changed != nil {
		s.Changed()
	}
	for _, client := range s.Sessions.All() {
		s.Env.Work(1)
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
