package mds

import (
	"fmt"
	"strconv"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/must"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/wire"
)

// Start of a rank: replay → reconnect → clientreplay → active (section 6).

// Rank states that the core itself tells apart.
const (
	stateReplay       = clustermap.RankReplay
	stateReconnect    = clustermap.RankReconnect
	stateClientReplay = clustermap.RankClientReplay
	stateActive       = clustermap.RankActive
	stateStopped      = clustermap.RankStopped
)

// replayState is alive until the rank is active.
type replayState struct {
	held      []heldMsg // requests that came before the rank was active
	running   bool
	waits     bool // the request whose turn it is has parked
	afterCuts func()
}

type heldMsg struct {
	s *sessions.Session
	m *wire.Request
}

func (r *Rank) setState(s clustermap.RankState) {
	if s != r.env.State {
		r.logf(LogInfo, "rank %d: %v", r.cfg.Rank, s)
		r.env.State = s
	}
}

func (r *Rank) start() {
	must.Holdf(r.replay == nil && !r.log.Writable(), "rank started twice")
	r.setState(stateReplay)
	r.replay = &replayState{}
	r.log.Replay(applier{r})
}

// recallPurged finds the inodes whose purge the journal ends: the index may have their lines
// still, since these go only with the flush of the stray directory.
func (r *Rank) recallPurged() {
	for i := range wire.SystemShards {
		in := r.cache.Inode(wire.StrayDir(r.cfg.Rank, i))
		if in == nil || in.Dir() == nil {
			continue
		}
		for _, dn := range in.Dir().Sorted() {
			ino, err := strconv.ParseUint(dn.Name(), 16, 64)
			if dn.Kind() == record.Null && err == nil && r.cache.Inode(wire.Ino(ino)) == nil {
				r.bury(in.Dir(), wire.Ino(ino)) // it may have been a directory
			}
		}
	}
}

// applyEntry brings the cache to what it was after the entry (ES5).
func (r *Rank) applyEntry(e *record.Entry, at journal.Mark, end journal.Pos) error {
	if t := e.Tables; t != nil {
		r.log.ReplayedHead(at)
		if r.log.Segments() == 1 {
			r.sessions.Replay(t.Sessions, nil)
			r.nest.seek = t.Owing
			for i := range t.Moves {
				r.subtrees.Replay(r.cache, &t.Moves[i])
			}
			for i := range t.Parts {
				if err := r.replayPart(&t.Parts[i]); err != nil {
					return err
				}
			}
		}
		r.inos.Replay(t.InoEnd, t.InoMax)
	}
	r.sessions.Replay(e.Opened, e.Closed)
	if !r.fault(FaultInosLost) {
		r.inos.Replay(e.InoEnd, 0)
	}
	if s := r.sessions.Get(e.Session); s != nil && e.Tid != 0 && !r.fault(FaultDoneLost) {
		s.Done.Acknowledge(e.Oldest)
		s.Complete(e.Tid, e.Ino)
	}
	if err := r.cache.Replay(e, at.Pos, end); err != nil {
		return err
	}
	for i := range e.Moves {
		r.subtrees.Replay(r.cache, &e.Moves[i])
	}
	for i := range e.Parts {
		if err := r.replayPart(&e.Parts[i]); err != nil {
			return err
		}
	}
	return nil
}

// applier implements mdlog.Applier.
type applier struct{ *Rank }

func (r applier) Apply(rec journal.Record) error {
	e, err := record.DecodeEntry(rec.Data)
	if err != nil {
		return err
	}
	if err := r.applyEntry(&e, journal.Mark{Pos: rec.Pos, Seq: rec.Seq, Inc: rec.Inc}, rec.End); err != nil {
		return fmt.Errorf("mds: journal entry at %d: %w", rec.Pos, err)
	}
	return nil
}

func (r applier) Finish(resume func()) {
	r.recallPurged()
	r.recallOwing()
	r.cache.FinishReplay(resume)
}

func (r applier) Opened(empty bool) {
	r.inos.Start(inoJournal(r), r.cfg.InoRanges)
	r.newSegment()
	switch {
	case r.cfg.FlushOnly:
		r.flushOnly()
	case !r.baseDir().Complete() && empty:
		r.makeTree()
	default:
		r.loadSystem()
	}
}

func (r *Rank) baseDir() *cache.Dir { return r.cache.DirOf(r.cache.Base()) }

// makeTree makes an empty file system, or what a further rank of one has of its own: one entry.
func (r *Rank) makeTree() {
	b := r.cache.ImportDir(r.cache.Base(), record.Header{})
	ent := r.updates.Begin()
	add := func(name string, ino wire.Ino, mode uint32) {
		in := r.cache.Add(record.Inode{Ino: ino, Mode: record.ModeDir | mode, Nlink: 1, Atime: r.env.Wall, Mtime: r.env.Wall, Ctime: r.env.Wall, Btime: r.env.Wall, Change: 1})
		dn := r.cache.Dentry(b, name)
		r.cache.Bind(dn, record.Primary, in)
		b.Header.Entries++
		b.Header.Subdirs++
		r.cache.CreateDir(in)
		ent.AddDentry(dn)
		ent.AddHeader(in.Dir())
	}
	if r.cfg.Rank == 0 {
		add(rootName, wire.RootIno, 0o755)
	}
	for i := 0; i < wire.SystemShards; i++ {
		add(strayDirName(i), wire.StrayDir(r.cfg.Rank, i), 0o700)
		add(linksDirName(i), wire.LinksDir(r.cfg.Rank, i), 0o700)
	}
	pos := r.updates.Submit(ent)
	r.inos.Refill()
	r.log.WhenDurable(pos, r.systemLoaded)
}

// loadSystem reads the base directory, then the stray directories: what is in them must be
// purged, and a client may name it by number.
func (r *Rank) loadSystem() {
	r.cache.WhenComplete(r.baseDir(), func() {
		left := wire.SystemShards
		for i := 0; i < wire.SystemShards; i++ {
			r.cache.WhenComplete(r.cache.SystemDir(wire.StrayDir(r.cfg.Rank, i)), func() {
				if left--; left == 0 {
					r.inos.Refill()
					r.systemLoaded()
				}
			})
		}
	})
}

func (r *Rank) systemLoaded() {
	r.root = r.cache.Inode(wire.RootIno)
	if r.root == nil && r.cfg.Rank == 0 {
		r.damaged(fmt.Errorf("mds: the base directory has no root"))
		return
	}
	for i := 0; i < wire.SystemShards; i++ {
		r.cache.StrayDir(wire.Ino(i)).Ascend(func(dn *cache.Dentry) bool {
			if dn.Inode() != nil {
				r.noteStray(dn.Inode())
			}
			return true
		})
	}
	r.redoCuts(func() {
		r.resolve(func() {
			r.setState(stateReconnect)
			r.askEnds()
			r.startReconnect()
		})
	})
}

// reconnectDone: every session of before has told what it holds, or is gone. Unsafe requests
// and flushes run now, one after the other, before anything new.
func (r *Rank) reconnectDone() {
	must.Holdf(r.env.State == stateReconnect, "reconnect ended in state %v", r.env.State)
	r.setState(stateClientReplay)
	r.uniteAll() // some of what runs now was done when that had been done
	r.replayNext()
}

// replayNext runs the next resent item; in session order, and as the client has sent them.
func (r *Rank) replayNext() {
	if r.env.State != stateClientReplay || r.replay.running || r.replay.waits {
		return
	}
	r.replay.running = true
	defer func() {
		if r.replay != nil {
			r.replay.running = false
		}
	}()
	for _, s := range r.sessions.All() {
		for len(live(s).replay) > 0 {
			it := live(s).replay[0]
			live(s).replay = live(s).replay[1:]
			if it.flush != nil {
				r.replayFlush(s, it.flush)
				continue
			}
			if ino, done := s.Done.Find(it.tid); done {
				r.answerDone(s, it.req, ino)
				continue
			}
			q := r.doAgain(s, it.req)
			if q.alive && q.Tid == it.tid && q.sess == s {
				r.replay.waits = true
				return // parked: its end comes back here
			}
		}
	}
	r.goActive()
}

// doAgain runs a request that was answered in the life before, and at the time of then: its author was shown it.
func (r *Rank) doAgain(s *sessions.Session, m *wire.Request) *request {
	defer func(now wire.Time) { r.env.Wall = now }(r.env.Wall)
	if t := m.Attr.Ctime; t != (wire.Time{}) && m.Set&wire.SetCtime == 0 {
		r.env.Wall = t
	}
	return r.execute(s, m, true)
}

func (r *Rank) goActive() {
	held := r.replay.held
	r.replay = nil
	r.setState(stateActive)
	r.env.StepSoon()
	r.log.ExpireSoon()
	if r.env.HadOthers() {
		r.awaitGuests() // of what was handed over just before the life before ended
		r.indexDirs()
	}
	r.dropUnplaced()
	r.seekMore()
	r.reissueAll()
	for _, ino := range r.cache.SortedInos() {
		r.cache.Touch(r.cache.Inode(ino)) // what the journal brought may be trimmed like all else
	}
	r.reclaimLocks()
	r.answerForStopped()
	for _, h := range held {
		if h.s.Alive() {
			r.request(h.s, h.m)
		}
	}
	r.replayOpens()
}

// hold keeps a request that came before the rank was active. Replayed ones join their
// session's list when they come in time.
func (r *Rank) hold(s *sessions.Session, m *wire.Request) {
	if r.replay == nil {
		return // stopping
	}
	if m.Flags&wire.ReqReplay != 0 && r.env.State == stateReconnect && m.Op.Mutates() {
		live(s).replay = append(live(s).replay, replayItem{tid: m.Tid, req: m})
		r.checkGivenIno(s, m)
		return
	}
	r.replay.held = append(r.replay.held, heldMsg{s, m})
}

// openByHint finds an inode that a client names with the dentry it was reached by. A hint may
// be wrong (a rename that was not durable); then the index knows.
func (r *Rank) openByHint(ino, parent wire.Ino, name string, done func(subtree.Place)) {
	p := r.cache.Inode(parent)
	if in := r.cache.Inode(ino); in != nil && !in.IsStub() || p == nil || p.IsStub() || !p.IsDir() {
		r.locator.Locate(ino, done)
		return
	}
	r.locator.WhenNamed(p, name, func(d *cache.Dir) {
		r.cache.OpenIn(d, ino, name, func() { r.locator.Locate(ino, done) })
	})
}
