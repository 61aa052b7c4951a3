package recovery

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"syscall"

	"github.com/capstan-fs/capstan/client/internal/author"
	"github.com/capstan-fs/capstan/client/internal/delegation"
	"github.com/capstan-fs/capstan/client/internal/holders"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/session"
	"github.com/capstan-fs/capstan/wire"
)

// A step is a change that a program has seen succeed: a request, or a run of writes.
type step struct {
	by     author.Author
	at     author.Order
	change *strandedChange // or else
	file   *strandedFile
	run    int // of file
}

func (s step) authors() []author.Author {
	if s.file != nil {
		return s.file.runs[s.run].Authors()
	}
	return []author.Author{s.by}
}

// replay restores each program's changes in their order, up to the first that is lost. It first finds
// the losses that it can find without changing anything.
func (r *reclaim) replay(o *op.Op) {
	steps, unborn := r.steps(), r.unborn()
	files := slices.Collect(maps.Values(r.files))
	existing := slices.DeleteFunc(slices.Clone(files), func(f *strandedFile) bool { return unborn[f.in.Ino] })
	r.eachFile(o, existing, r.restoreLocks)
	if r.Env.Holders.AnyMapping(r.search) || len(steps) > 0 && steps[0].at < r.Env.LastLostStores() {
		r.protectFrom(beforeAll)
	}
	r.eachFile(o, existing, r.checkStores)
	for _, f := range existing { // a program may have closed its lock while the reclaim waited
		r.takeRelease(f.in)
	}
	for _, x := range r.releases {
		if !unborn[x.ino] {
			r.checkRelease(o, x, steps, files)
		}
	}
	mapped := mappedBy(files, anybody)
	if len(steps) > 1 || len(mapped) > 0 {
		r.eachFile(o, existing, r.checkData)
	}
	var due []*strandedFile
	births := r.births()
	last, moves := newLastDeletions(steps, births), r.newMoves(births)
	rewritten := r.findRewrites(steps, last)
	withholds := func(ch *strandedChange) bool { return r.mustWithhold(ch, births) || r.isRescued(o, moves, ch) }
	if len(rewritten) > 0 {
		release := r.reserveSpace(o, steps, rewritten)
		defer release()
	}
	if len(rewritten) > 0 || len(mapped) > 0 {
		r.foreseeConflicts(o, steps, births)
		r.rehearse(steps, withholds, rewritten)
		for r.checkMappers(o, mapped) {
			r.rehearse(steps, withholds, rewritten)
		}
	}
	for _, s := range steps {
		// Data goes back in parallel, and at the latest before a request that could destroy its source.
		if s.change != nil && !delegation.MakesInode(s.change.call.Req.Op) {
			r.eachFile(o, due, r.restore)
			due = nil
		}
		if s.change != nil && s.change.destroysOlderFile(births) {
			r.awaitRestored(o)
		}
		if r.over() {
			return
		}
		r.spreadCuts()
		switch {
		case s.change != nil && r.isCut(s.by, s.at):
			r.loseChange(s.change)
		case s.change != nil && withholds(s.change):
			r.withhold(s.change)
		case s.change != nil && r.losesNewVersion(s.change, rewritten):
			r.withhold(s.change)
			r.cut(s.by, s.at)
		case s.change != nil && r.postponeDeletion(o, last, s):
		case s.change != nil:
			r.replayChange(o, s.change)
		case s.run == s.file.due && !r.covers(s.file.runs[s.run]):
			if !s.file.hasDue() {
				due = append(due, s.file)
			}
			s.file.due++
		}
	}
	r.eachFile(o, files, r.restore)
	if len(last.waiting) > 0 {
		r.awaitRestored(o)
	}
	r.checkMappers(o, mapped) // for the losses that could not be foreseen
	r.finishDeletions(o, last)
}

func (r *reclaim) steps() (steps []step) {
	var unanswered []*strandedChange // and applied
	for _, ch := range r.changes {
		if ch.pending() {
			by, at := ch.call.Author()
			steps = append(steps, step{by: by, at: at, change: ch})
			for _, in := range ch.inodes {
				if f := r.files[in]; f != nil {
					f.discarded = false
				}
			}
		} else if ch.applied() {
			ch.call.NoteReached()
			if !ch.acknowledged {
				unanswered = append(unanswered, ch)
			}
		}
	}
	for in, f := range r.files {
		f.discarded = f.discarded || slices.ContainsFunc(unanswered, func(ch *strandedChange) bool { return ch.removes(in.Location()) })
		if n := len(f.runs); n > 0 && !f.unstored && !f.lost { // the rank has applied its last flush
			r.Env.Reached.Note(f.runs[n-1].By, f.runs[n-1].At)
		}
		f.dropStoredRuns()
		for i, run := range f.runs {
			steps = append(steps, step{by: run.By, at: run.At, file: f, run: i})
		}
	}
	slices.SortStableFunc(steps, func(a, b step) int { return cmp.Compare(a.at, b.at) })
	return steps
}

// unborn returns the files that have yet to be created again.
func (r *reclaim) unborn() map[wire.Ino]bool {
	unborn := map[wire.Ino]bool{}
	for _, ch := range r.changes {
		if req := ch.call.Req; ch.pending() && session.MakesFile(req.Op) {
			unborn[req.GivenIno] = true
		}
	}
	return unborn
}

func (r *reclaim) restoreLocks(o *op.Op, f *strandedFile) {
	if f.unlocked && r.relock(o, f) != nil && !r.over() {
		r.lose(f)
	}
}

// checkData gives up the data of a file that another client has changed.
func (r *reclaim) checkData(o *op.Op, f *strandedFile) {
	if !f.unstored || len(f.runs) == 0 || r.covers(f.runs[0]) {
		return
	}
	if (r.refresh(o, f) != nil || r.claim(o, f, nil) != nil) && !r.over() {
		r.lose(f)
	}
}

func (r *reclaim) replayChange(o *op.Op, ch *strandedChange) {
	err := r.repeat(o, ch)
	if r.over() {
		return
	}
	if ch.call.Req.Op == wire.OpRmdir && r.anyWithheld && errors.Is(err, syscall.ENOTEMPTY) {
		r.withhold(ch)
	} else if err != nil {
		r.loseChange(ch)
	}
	if f := r.files[ch.inodes[2]]; f != nil && session.MakesFile(ch.call.Req.Op) {
		r.restoreLocks(o, f)
	}
}

// isCut reports whether a change lies behind a cut. No cut applies to a change that precedes a removal which the
// cluster has, since that may have been the removal of its source. After a lost lock only the removals of the
// same user or session count: the change then reaches the cluster later than the lock's next holder expects.
func (r *reclaim) isCut(by author.Author, at author.Order) bool {
	if !r.cuts.Covers(r.processes, by, at) {
		return false
	}
	remover := author.Author{UID: author.AnyUser}
	if r.hasLostLock(by) {
		remover = by
	}
	return !r.Env.Reached.RemovalBeyond(remover, at)
}

func (r *reclaim) hasLostLock(by author.Author) bool { return r.cuts.Covers(r.processes, by, 0) }

// covers reports whether a run is given up. Unless a lock or stores are lost, any later change of its session that
// the cluster has keeps the run, so that the program is left with a prefix.
func (r *reclaim) covers(run author.Run) bool {
	authors := run.Authors()
	if slices.ContainsFunc(authors, func(by author.Author) bool { return !r.hasLostLock(by) && r.mayPrecedeRemoval(by, run.Stores) }) {
		return false
	}
	return slices.ContainsFunc(authors, func(by author.Author) bool {
		return r.isCut(by, run.At) && (!r.Env.Reached.Beyond(by, run.At) || r.hasLostLock(by) || r.lostStores.Covers(r.processes, by, run.At))
	})
}

// cutRun gives up a run, and the later changes of its authors.
func (r *reclaim) cutRun(run author.Run) {
	for _, by := range run.Authors() {
		r.cut(by, run.At)
	}
}

// cut gives up a program's changes from a point on.
func (r *reclaim) cut(by author.Author, at author.Order) {
	r.protectFrom(at)
	if r.cuts.Add(r.processes, by, at) {
		r.spreadDue = true
	}
}

// spreadCuts extends the cuts to the writes that cannot be separated from lost ones in the same file.
func (r *reclaim) spreadCuts() {
	for r.spreadDue {
		r.spreadDue = false
		for _, f := range r.files {
			for _, run := range f.lostRuns(r.covers) {
				r.cutRun(run)
			}
		}
	}
}

// A release is that of an exclusive lock which the evicted session may still have had.
type release struct {
	holders.Release
	ino  wire.Ino
	rank *evictedSession
}

func (r *reclaim) takeRelease(in *inode.Inode) {
	for _, x := range in.Holders.Unconfirmed() {
		r.releases = append(r.releases, release{Release: x, ino: in.Ino, rank: r.ranks[in.At]})
	}
	in.Holders.ConfirmReleases()
}

// checkRelease gives up the changes under a released lock, if another client has had the lock since. The
// rank judges the reclaim of an unlock like that of an exclusive lock, and this one has no other effect.
func (r *reclaim) checkRelease(o *op.Op, x release, steps []step, files []*strandedFile) {
	const nobody = 1<<64 - 1
	holder := r.processes.ProcessOf(x.By) // the file is closed, so a session stands in for a locker that has ended
	mayHaveHadIt := func(by author.Author) bool { return r.processes.UnderLock(by, holder) || r.processes.LeftNoTrace(by) }
	hasSteps := slices.ContainsFunc(steps, func(s step) bool { return s.at <= x.At && slices.ContainsFunc(s.authors(), mayHaveHadIt) })
	mapped := mappedBy(files, func(f *strandedFile, by author.Author) bool {
		return f.in.Mapping.Stores().Since <= x.At && mayHaveHadIt(by) && !r.mayHoldLastCopy(f)
	})
	if !hasSteps && len(mapped) == 0 {
		return
	}
	unlock := wire.FileLock{Type: wire.LockUnlock, Owner: nobody, Flock: x.Lock.Flock, Start: x.Lock.Start, End: x.Lock.End}
	req := &wire.Request{Op: wire.OpSetlk, Flags: wire.ReqReclaim, Ino: x.ino, Lock: unlock}
	if r.ask(o, x.rank, r.newCall(req, nil)) == nil || r.over() {
		return
	}
	r.eachFile(o, mapped, r.loseStores)
	if hasSteps {
		r.cuts.AddLock(holder)
		r.spreadDue = true
	}
}
