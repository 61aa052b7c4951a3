package twophase

import (
	"testing"

	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/wire"
)

// pair is coordinator 0 and participant 1, with their journals and the network between them.
type pair struct {
	coordinator *Coordinator
	participant *Participant[*Part]
	ballot      *Ballot // nil once the vote is over
	commits     record.Update
	parts       []record.Transaction
	mail        []wire.Message
	finished    int
	applied     int
}

func (p *pair) Send(_ wire.Rank, _ journal.Pos, m wire.Message) { p.mail = append(p.mail, m) }
func (p *pair) End() journal.Pos                                { return 0 }
func (p *pair) New() *Part                                      { return &Part{} }
func (p *pair) Lock(w *Part)                                    { p.participant.Locked(w, wire.Prepared{}) }
func (p *pair) Unlock(*Part)                                    {}

func (p *pair) Journal(rec record.Transaction) journal.Pos {
	p.parts = append(p.parts, rec)
	return 0
}

func (p *pair) Apply(_ *Part, rec record.Transaction) journal.Pos {
	p.applied++
	return p.Journal(rec)
}

func (p *pair) restart(t *testing.T) {
	p.mail, p.ballot = nil, nil
	p.coordinator, p.participant = NewCoordinator(0, p, p, &timer.Queue{}, func(record.Transaction) { p.finished++ }), NewParticipant(p, p, p)
	for _, rec := range p.commits.Parts {
		rec.Left = []wire.Rank{1}
		p.coordinator.Replay(&rec)
	}
	for _, rec := range p.parts {
		if err := p.participant.Replay(&rec); err != nil {
			t.Fatal(err)
		}
	}
	p.participant.Resend(wire.NoRank)
	p.coordinator.Resend(wire.NoRank)
}

func (p *pair) deliver(n int) {
	for ; n > 0 && len(p.mail) > 0; n, p.mail = n-1, p.mail[1:] {
		switch m := p.mail[0].(type) {
		case *wire.Prepare:
			p.participant.OnPrepare(0, m)
		case *wire.Decided:
			p.participant.OnDecided(0, m)
		case *wire.PartDone:
			p.coordinator.Acknowledged(1, m.ID)
		case *wire.Prepared:
			if p.ballot == nil {
				p.coordinator.Answer(1, m.ID)
			} else if p.ballot.Vote(1, m) {
				p.coordinator.Commit(&p.commits, m.ID, "", p.ballot)
				p.coordinator.Announce(m.ID)
				p.ballot = nil
			}
		}
	}
}

func begin(t *testing.T) *pair {
	p := &pair{}
	p.restart(t)
	p.ballot = &Ballot{}
	p.ballot.Add(1, &wire.Prepare{ID: 7})
	p.ballot.Ask(p, 0, wire.MaxRanks)
	return p
}

func TestCrashAtAnyMessageAppliesOnceOrNever(t *testing.T) {
	for delivered, want := range []int{0, 0, 1, 1, 1} {
		p := begin(t)
		p.deliver(delivered)
		for range 2 {
			p.restart(t)
			p.deliver(100)
			if open := p.coordinator.Len() + len(p.participant.Records()); p.applied != want || open > 0 {
				t.Errorf("crash after %d messages: applied %d times, %d open records", delivered, p.applied, open)
			}
		}
	}
}

func TestLostAcknowledgementIsAskedForAgain(t *testing.T) {
	p := begin(t)
	p.deliver(3)
	p.mail = nil
	p.coordinator.Run(1)
	p.coordinator.Run(1 + resendNs)
	p.deliver(100)
	if p.applied != 1 || p.finished != 1 {
		t.Errorf("applied %d times, %d commits are open", p.applied, p.coordinator.Len())
	}
}

func TestBallotAsksInRankOrderAndAbortsOnlyLockHolders(t *testing.T) {
	var p pair
	var b Ballot
	for _, rank := range []wire.Rank{0, 2, 3} {
		b.Add(rank, &wire.Prepare{})
	}
	yes := &wire.Prepared{}
	if b.Ask(&p, 1, 1) || b.Vote(2, yes) || !b.Vote(0, yes) || b.Vote(0, yes) || !b.Ask(&p, 1, 1) {
		t.Fatal("rank 0 alone must vote, once, before coordinator 1 locks")
	}
	b.Ask(&p, 1, wire.MaxRanks)
	b.Vote(2, &wire.Prepared{Errno: 1})
	b.Abort(&p)
	if len(p.mail) != 3 {
		t.Errorf("%d messages, want two requests and one abort", len(p.mail))
	}
}
