package rstat

import (
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/wire"
)

const (
	// TimeoutNs is how long a read waits for other ranks. Then their last reports count.
	TimeoutNs = 1e9

	maxReads = 8    // in progress; further readers share the next one
	maxTasks = 4096 // beyond these, the gathers of other ranks are left to time out
	maxWalks = 64   // directories that one read locates at a time
)

// Task is a sequence of steps with a deadline.
type Task struct {
	s        *Tracker
	steps    []step
	over     func() bool // of the step in progress
	deadline timer.Timer
	done     func()
	ended    bool
	exact    bool               // it recalls delegations
	waits    int                // callbacks that it waits for
	awaits   func() []wire.Rank // for display
}

// A step starts something and returns the condition for its end, or nil. The condition covers only
// what was pending at the start, so that writers cannot starve a reader.
type step func(*Task) (over func() bool)

// Read calls done when the header of a local directory counts every change that was acknowledged
// before the call. It gathers twice. Any rank may have a file whose first link is below dir, so the
// first gather is of the base directory's inest, which all ranks replicate. The second is of dir's.
func (s *Tracker) Read(dir wire.Ino, done func()) *Task { return s.addReader(dir, true, done) }

// Peek is Read without the asynchronous operations that have not arrived. It disturbs no client.
func (s *Tracker) Peek(dir wire.Ino, done func()) *Task { return s.addReader(dir, false, done) }

func (s *Tracker) addReader(dir wire.Ino, exact bool, done func()) *Task {
	if s.next == nil {
		s.next = &sharedRead{}
	}
	r := s.next
	r.exact = r.exact || exact
	r.dirs, r.readers = append(r.dirs, dir), append(r.readers, done)
	s.startNextRead()
	return &r.Task
}

type sharedRead struct {
	Task
	dirs    []wire.Ino
	readers []func()
}

func (s *Tracker) startNextRead() {
	r := s.next
	if r == nil || s.reads == maxReads {
		return
	}
	s.next, s.reads = nil, s.reads+1
	r.steps, r.done = []step{(*Task).gatherFiles, awaitClients(r.dirs), gatherSubtrees(r.dirs)}, func() {
		for _, done := range r.readers {
			done()
		}
		s.reads--
		s.startNextRead()
	}
	s.run(&r.Task, s.d.Env.Now+TimeoutNs)
}

// Absorb implements replica.Deltas.
func (s *Tracker) Absorb(deadline int64, done func()) { s.start(deadline, done, localSteps()...) }

// Report implements replica.Deltas. It gives up early enough for the other rank to use the answer.
func (s *Tracker) Report(to wire.Rank, roots []wire.Ino, timeoutNs int64, keepDelegations bool, done func()) {
	switch deadline := s.d.Env.Now + min(max(timeoutNs, 0), TimeoutNs)*7/8; {
	case len(s.tasks) >= maxTasks:
	case len(roots) == 0:
		s.start(deadline, done, fileSteps()...)
	default:
		steps := []step{awaitImports(roots), awaitClients(roots), gatherSubtrees(roots), reportRoots(to, roots)}
		s.run(&Task{steps: steps, done: done, exact: !keepDelegations}, deadline)
	}
}

// localSteps propagate twice, because an inode that had to be read may turn out to be dirty.
func localSteps() []step {
	return []step{(*Task).propagate, (*Task).awaitThaw, (*Task).awaitLoads, (*Task).awaitEdits, (*Task).propagate}
}

func fileSteps() []step {
	return slices.Concat([]step{(*Task).awaitTransactions}, localSteps(), []step{(*Task).awaitCharges})
}

// Tasks counts the reads and reports in progress.
func (s *Tracker) Tasks() int { return len(s.tasks) }

func (s *Tracker) start(deadline int64, done func(), steps ...step) *Task {
	return s.run(&Task{steps: steps, done: done}, deadline)
}

func (s *Tracker) run(t *Task, deadline int64) *Task {
	t.s = s
	s.d.Env.Timers.Set(&t.deadline, deadline)
	s.tasks = append(s.tasks, t)
	t.advance()
	return t
}

// Done reports whether the task has ended.
func (t *Task) Done() bool { return t.ended }

// Awaits lists the ranks that it is waiting for.
func (t *Task) Awaits() []wire.Rank {
	if t.awaits == nil {
		return nil
	}
	return t.awaits()
}

func (t *Task) advance() {
	s := t.s
	if t.Done() || !s.d.Env.Active() {
		return
	}
	if t.deadline.Due(s.d.Env.Now) {
		s.require()
	} else if !t.runSteps() {
		return
	}
	s.d.Env.Timers.Stop(&t.deadline)
	t.ended = true
	t.done()
}

func (t *Task) runSteps() bool {
	for (t.over == nil || t.over()) && t.waits == 0 {
		if len(t.steps) == 0 {
			return true
		}
		t.over, t.steps = t.steps[0](t), t.steps[1:]
	}
	return false
}

// wait returns a callback before which the step does not end.
func (t *Task) wait() func() {
	t.waits++
	return func() { t.waits-- }
}

func (t *Task) propagate() func() bool {
	mark := t.s.require()
	return func() bool { return t.s.taken >= mark }
}

func (t *Task) awaitThaw() func() bool {
	files := slices.Clone(t.s.frozen)
	return func() bool {
		return !slices.ContainsFunc(files, func(ino wire.Ino) bool { return slices.Contains(t.s.frozen, ino) })
	}
}

func (t *Task) awaitLoads() func() bool {
	loaded := t.s.AwaitLoads()
	return func() bool { return loaded() && !t.s.Probing() }
}

// awaitTransactions waits for those that a coordinator may already have acknowledged to a client.
func (t *Task) awaitTransactions() func() bool {
	t.awaits = t.s.txns.Undecided()
	return func() bool { return len(t.awaits()) == 0 }
}

func (t *Task) awaitCharges() func() bool {
	mark, inos := t.s.d.Env.LastID(), slices.Sorted(maps.Keys(t.s.reports))
	t.awaits = func() []wire.Rank {
		for ; len(inos) > 0; inos = inos[1:] {
			if r := t.s.reports[inos[0]]; r != nil && r.file != nil && r.since <= mark {
				return []wire.Rank{r.to}
			}
		}
		return nil
	}
	return func() bool { return len(t.awaits()) == 0 }
}

// gatherFiles has every rank report its files, in at most half of the time.
func (t *Task) gatherFiles() func() bool {
	s, e := t.s, t.s.d.Env
	base, deadline, peers := wire.BaseDir(e.Rank), e.Now+TimeoutNs/2, map[wire.Rank][]wire.Ino{}
	if !e.HadOthers() {
		return nil
	}
	for rank, info := range e.FSMap.Ranks {
		if rank != e.Rank && info.Created && !e.Stopped(rank) {
			peers[rank] = nil
		}
	}
	gathered := false
	awaitPeers := func(*Task) func() bool { return func() bool { return gathered } }
	local := s.start(deadline, t.wait(), append(fileSteps(), awaitPeers)...)
	s.Hooks.Gather(base, peers, deadline, func() {
		gathered = true
		local.advance()
		t.advance()
	})
	t.awaits = func() []wire.Rank { return append(s.locks.Awaits(base), local.Awaits()...) }
	return nil
}

// awaitClients waits for the asynchronous operations that have returned.
func awaitClients(dirs []wire.Ino) step {
	return func(t *Task) func() bool {
		if recall, done := t.s.RecallDelegations, t.wait(); !t.exact || recall == nil || !recall(dirs, done) {
			done()
		}
		return nil
	}
}

func awaitImports(roots []wire.Ino) step {
	return func(t *Task) func() bool {
		for _, ino := range roots {
			if row := t.s.d.Subtrees.Get(ino); row.Is(record.Importing) {
				row.Wait(t.wait())
			}
		}
		return nil
	}
}

// reportRoots waits until a rank has acknowledged the current sums of subtree roots.
func reportRoots(to wire.Rank, roots []wire.Ino) step {
	return func(t *Task) func() bool {
		s, left, sent := t.s, slices.Clone(roots), map[wire.Ino]*report{}
		counted := func(ino wire.Ino) bool {
			row, in, r := s.d.Subtrees.Get(ino), s.d.Cache.Inode(ino), s.reports[ino]
			switch {
			case !row.Is(record.Imported) || row.Rank != to: // the other rank will see its own row change
				return true
			case sent[ino] != nil && sent[ino] != r, !hasHeader(in), r == nil && !s.stale(in):
				return true
			case r == nil || dirStat(r.dir) == in.Dir().Outward():
				s.reportDir(in)
				sent[ino] = s.reports[ino]
			}
			return false
		}
		return func() bool {
			left = slices.DeleteFunc(left, counted)
			return len(left) == 0
		}
	}
}
