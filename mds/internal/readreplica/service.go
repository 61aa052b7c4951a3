// Package readreplica lets all ranks answer the lookups and listings of a busy one, where nothing has
// changed lately. docs/internals/ranks.md has the rules, which issuer.Publication enforces.
//
//	client ── read ──▶ replica (serve.go, store.go) ── fetch ──▶ authority (publish.go)
//	   ▲                                                            │
//	   └─────────────────── loan, revokes (lend.go) ────────────────┘
//
// A replica has no locks and issues no caps, so nothing ever waits for it but its own readers. Every
// rank is both a replica and an authority, and nothing here is journaled.
package readreplica

import (
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/output"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

// Config has the settings of the balancer and of caps from which the thresholds follow.
type Config struct {
	IntervalNs int64
	MinLoad    float64
	MaxCaps    int // of all clients together
}

// Counts are the totals of a rank.
type Counts struct {
	Answered, Refused uint64 // reads, as a replica
	Withdrawn         uint64 // inodes, as the authority
	Loans             int
}

// Service is one rank's part.
type Service struct {
	*request.Pipeline
	peers     *output.Peers
	cfg       Config
	counts    Counts
	nextTick  int64
	lender    lender
	publisher publisher
	store     store
	ownStamp  journal.Pos // of the pages that this rank has given to its own store
}

// New registers the operation of a replica.
func New(cfg Config, requests *request.Pipeline, peers *output.Peers) *Service {
	s := &Service{Pipeline: requests, peers: peers, cfg: cfg, store: newStore()}
	s.lender = lender{byClient: recentReads[uint64]{}, byDir: recentReads[wire.Ino]{}}
	s.publisher.above = map[wire.Ino]bool{}
	requests.Register(wire.OpReadReplica, request.Steps(s.checkRead, s.read))
	requests.Caps.Publication.NotifyReplicas = s.notifyReplicas
	requests.ReadReplicas = s
	return s
}

// Counts returns the totals.
func (s *Service) Counts() Counts {
	s.counts.Loans = s.Caps.Publication.Loans()
	return s.counts
}

// Handle takes a rank's message, and reports whether it is about read replicas.
func (s *Service) Handle(from wire.Rank, msg wire.Message) bool {
	switch m := msg.(type) {
	case *wire.PageFetch:
		s.onFetch(from, m.ID)
	case *wire.Page:
		s.Env.Work(len(m.Entries))
		s.store.add(from, m, s.Env.Now)
	case *wire.PageNotice:
		s.store.apply(from, m)
	default:
		return false
	}
	return true
}

func (s *Service) send(to wire.Rank, after journal.Pos, m wire.Message) {
	if to != s.Env.Rank {
		s.peers.Send(to, after, m)
		return
	}
	s.ownStamp = max(s.ownStamp, after)
	s.Handle(to, m)
}

// Run does what is due at the end of a step. The balancer's timer causes one in each interval.
func (s *Service) Run() {
	for s.Caps.Publication.Run() {
		s.Settle()
	}
	if s.Env.Now >= s.nextTick {
		s.nextTick = s.after(1)
		s.lender.tick()
		s.publisher.cost = 0
		s.store.expire(s.after(-storedIntervals))
	}
	if s.clearIfUnused() {
		s.Settle()
	}
}

// after returns the time that is some intervals away.
func (s *Service) after(intervals int64) int64 { return s.Env.Now + intervals*s.cfg.IntervalNs }
