package mds

import (
	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/recovery"
	"github.com/capstan-fs/capstan/wire"
)

func (r *Rank) initRecovery() {
	r.recovery = &recovery.Recovery{Locator: r.locator, Log: &r.log, Updates: r.updates, Store: r.store,
		Inos: &r.inos, Sessions: r.sessions, Caps: r.caps, Locks: r.locks,
		Host: recoveryHost{r}, Decode: record.DecodeEntry,
		Instance: r.cfg.Instance, FlushOnly: r.cfg.FlushOnly, InoFloor: r.cfg.InoFloor, GrantBatch: r.cfg.GrantBatch,
		Requests: r.requests, Access: r.guard, Stray: r.strays.Inherit, Rejected: r.cfg.Rejected}
}

// InoEnd is the number below which inode numbers may have been given out.
func (r *Rank) InoEnd() wire.Ino { return r.inos.Reserved() }

// RecoveryEstimate is the work that a successor without a warm cache would have now.
type RecoveryEstimate struct {
	Millis       int64  `json:"estimate_ms"`
	BudgetMillis int64  `json:"budget_ms"`
	JournalBytes uint64 `json:"journal_bytes"`
	Caps         int    `json:"caps"`
	Strays       int    `json:"strays"`
}

// RecoveryEstimate returns the current one.
func (r *Rank) RecoveryEstimate() RecoveryEstimate {
	e := RecoveryEstimate{BudgetMillis: r.cfg.RecoveryNs / 1e6, JournalBytes: r.log.Size(), Caps: r.cache.NumCaps()}
	for i := range wire.SystemShards {
		if in := r.cache.Inode(wire.StrayDir(r.cfg.Rank, i)); in != nil && in.Dir() != nil {
			e.Strays += in.Dir().Len()
		}
	}
	e.Millis = recovery.Estimate(e.JournalBytes, e.Caps, e.Strays) / 1e6
	return e
}

func (r *Rank) setState(s clustermap.RankState) {
	if s != r.env.State {
		r.env.Infof("rank %d: %v", r.cfg.Rank, s)
		r.env.State = s
	}
}

// recoveryHost implements recovery.Host.
type recoveryHost struct{ *Rank }

func (r recoveryHost) Replayed() {
	r.stats.Recover()
	for _, in := range r.cache.Recovering() {
		r.mover.Found(in)
	}
}

func (r recoveryHost) Resolve(done func()) {
	r.txns.Resolve(done)
	r.replayPeers()
	r.txns.Run()
}

func (r recoveryHost) ReleaseStopped() { r.answerForStopped() }

func (r recoveryHost) Stop() { r.stop() }

func (r recoveryHost) Restore(t *record.Tables) error {
	if t.Owing != nil {
		r.stats.Restore(t.Owing)
	}
	for i := range t.Moves {
		r.subtrees.Set(t.Moves[i])
	}
	for i := range t.Parts {
		if err := r.txns.Replay(&t.Parts[i]); err != nil {
			return err
		}
	}
	return nil
}

func (r recoveryHost) OpenJournal() {
	r.inos.Start(r.names.Reserve, r.cfg.InoRanges)
	r.avoidNumbersOfNewerCopies()
	r.newSegment()
}

func (r recoveryHost) FinishTruncations(done func()) { r.ops.RedoTruncations(done) }

func (r recoveryHost) Enter(state clustermap.RankState) {
	r.setState(state)
	switch state {
	case clustermap.RankReconnect:
		for _, rank := range r.migrator.Hooks.Unresolved() {
			r.peerUp(rank)
		}
	case clustermap.RankClientReplay:
		r.migrator.Resume() // the replayed requests may have run after that
	case clustermap.RankActive:
		if r.env.HadOthers() {
			r.migrator.Host.HoldPurges(nil) // an import may have ended just before the failure
			r.cache.IndexDirs()
		}
		r.stats.Resume()
	}
}
