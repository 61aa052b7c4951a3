package twophase

import (
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/wire"
)

// resendNs is how often a commit is repeated: an acknowledgement is lost if its connection restarts.
const resendNs = 1e9

// Coordinator remembers a rank's commits until all participants have applied them.
type Coordinator struct {
	self     wire.Rank
	out      Sender
	log      Journal
	timers   *timer.Queue
	commits  []*commit
	finished func(record.Transaction)
}

type commit struct {
	record.Transaction
	resend timer.Timer
}

// NewCoordinator returns the coordinator of rank self.
func NewCoordinator(self wire.Rank, out Sender, log Journal, timers *timer.Queue, finished func(record.Transaction)) *Coordinator {
	return &Coordinator{self: self, out: out, log: log, timers: timers, finished: finished}
}

// Len counts the unacknowledged commits.
func (c *Coordinator) Len() int { return len(c.commits) }

// Commit adds the commit record to the entry with the rank's own part. Announce follows its submission.
func (c *Coordinator) Commit(u *record.Update, id uint64, path string, b *Ballot) {
	rec := record.Transaction{State: record.Committed, By: c.self, ID: id, Path: path}
	for _, v := range b.voters {
		rec.Left = append(rec.Left, v.rank)
	}
	if len(rec.Left) > 0 {
		u.Parts, c.commits = append(u.Parts, rec), append(c.commits, &commit{Transaction: rec})
	}
}

func (c *Coordinator) find(id uint64) int {
	return slices.IndexFunc(c.commits, func(x *commit) bool { return x.ID == id })
}

// Answer tells a rank the outcome of a transaction that is no longer being voted on.
func (c *Coordinator) Answer(to wire.Rank, id uint64) {
	m := &wire.Decided{ID: id}
	if i := c.find(id); i >= 0 {
		m.Do, m.Path = true, c.commits[i].Path
	}
	c.out.Send(to, c.log.End(), m)
}

// Announce sends a commit to the participants that have not acknowledged it.
func (c *Coordinator) Announce(id uint64) {
	if i := c.find(id); i >= 0 {
		for _, rank := range c.commits[i].Left {
			c.Answer(rank, id)
		}
	}
}

// Resend repeats the commits that a rank has not acknowledged; with NoRank, those of all ranks.
func (c *Coordinator) Resend(to wire.Rank) {
	for _, x := range c.commits {
		if to == wire.NoRank {
			c.Announce(x.ID)
		} else if slices.Contains(x.Left, to) {
			c.Answer(to, x.ID)
		}
	}
}

// Run repeats overdue commits at the end of a step.
func (c *Coordinator) Run(now int64) {
	for _, x := range c.commits {
		if x.resend.Due(now) {
			c.timers.Stop(&x.resend)
			c.Announce(x.ID)
		}
		c.timers.Advance(&x.resend, now+resendNs)
	}
}

// Acknowledged records that a participant will not ask about a transaction again.
func (c *Coordinator) Acknowledged(from wire.Rank, id uint64) {
	c.Release(func(rank wire.Rank, of uint64) bool { return rank == from && of == id })
}

// Release stops waiting for the acknowledgements that done selects.
func (c *Coordinator) Release(done func(rank wire.Rank, id uint64) bool) {
	c.commits = slices.DeleteFunc(c.commits, func(x *commit) bool {
		if x.Left = slices.DeleteFunc(x.Left, func(rank wire.Rank) bool { return done(rank, x.ID) }); len(x.Left) > 0 {
			return false
		}
		c.timers.Stop(&x.resend)
		x.State = record.Finished
		c.finished(x.Transaction)
		return true
	})
}

// Records returns the open records for a segment head.
func (c *Coordinator) Records() (list []record.Transaction) {
	for _, x := range c.commits {
		list = append(list, x.Transaction)
	}
	return list
}

// Replay takes any transaction record of the journal.
func (c *Coordinator) Replay(rec *record.Transaction) {
	c.commits = slices.DeleteFunc(c.commits, func(x *commit) bool { return x.By == rec.By && x.ID == rec.ID })
	if rec.State == record.Committed {
		c.commits = append(c.commits, &commit{Transaction: *rec})
	}
}
