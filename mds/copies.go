package mds

import (
	"cmp"
	"slices"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/issuer"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

// Copies. Ranks that have names of one directory together (fragfar.go) each have a copy of it: no contents, but
// its file lock, which the tables of package locker drive between them. The rank that has the directory gives the copies.
//
//	sync   nobody changes names. All counts are known here, so a stat costs no message, and clients may trust
//	       all names at once (Fs)
//	mix    each rank changes names of its own without a word to others
//
//	first change anywhere   ─▶ Fs comes back from clients, the copies are told: mix
//	a stat                  ─▶ each rank ends what it is about and says what it has: sync
//
// The names that a rank has itself are under the lock of its own part besides, as in any directory. A copy is taken before any
// other lock (locker.Key.Shared): who waits for one holds nothing that another rank's change could wait for.
//
// No journal knows of copies. They begin anew with each life of a rank, each session between two, and when a part has
// changed hands; until all are there nobody is shown a count.

// dirCopy is ours.
type dirCopy struct {
	r    *Rank
	ino  wire.Ino // the directory, as users know it
	own  bool     // it is ours: we give the others theirs
	lock [1]locker.Lock

	before *dirCopy // what we had while the directory was with another rank: some may still change names under it

	// Of our directory.
	others  []farCopy   // in the order of their ranks
	ranks   []wire.Rank // … these
	stale   bool        // a part has changed hands: all begin anew
	waiters []func()    // until all are there

	// Of another rank's.
	of    wire.Rank
	id    uint64        // 0: it has not begun
	next  *wire.Copy    // one that begins when who changes names here has ended …
	words []locker.Msg  // … and what came for it since
	says  []locker.Msg  // to be said when what we have is known
	parts []wire.PartAt // its fragment tree, as far as others have parts; nil: not known
	busy  bool          // that is being read
}

// farCopy is what we know of another rank's copy of our directory.
type farCopy struct {
	rank  wire.Rank
	id    uint64
	asked int64
	has   *wire.CopySays // what it has of the directory; nil: the copy is not there yet
}

const (
	copyBegins = locker.NoMsg // the word that a copy begins with

	whyCopies = "other ranks say what they have of the directory"
)

// ---- what the lock engine asks -------------------------------------------------------------------

// Key implements locker.Object, as do the methods below.
func (c *dirCopy) Key() locker.Key { return locker.Key{Shared: true, Ino: c.ino} }

// Locks is the one lock.
func (c *dirCopy) Locks() []locker.Lock { return c.lock[:] }

// Traits tell the engine which side it is on.
func (c *dirCopy) Traits() locker.Traits {
	switch {
	case !c.own:
		return locker.IsDir | locker.Replica
	case c.r.env.Now < c.r.sessions.QuietUntil(): // who is silent may trust names, and nobody can ask
		return locker.IsDir | locker.Boundary | locker.ReadOnly
	}
	return locker.IsDir | locker.Boundary
}

// Clients are those of the directory: they have their caps from its rank. When all parts have come home its own lock alone says
// what they may have, and who still waits here must not wait for them.
func (c *dirCopy) Clients() int {
	if in := c.dir(); in != nil && len(c.r.subtrees.ExportedFrags(c.ino)) > 0 && !c.r.fault(FaultCopyAlone) {
		return in.Caps.Len()
	}
	return 0
}

// Client is the i-th: only Fs depends on copies.
func (c *dirCopy) Client(i int) locker.ClientCaps {
	rec := c.dir().Caps.All()[i]
	return locker.ClientCaps{Client: rec.Client, Issued: rec.Issued & caps.FileShared}
}

// Loner: nobody has a shared directory to himself.
func (c *dirCopy) Loner() uint64         { return 0 }
func (c *dirCopy) IdealLoner() uint64    { return 0 }
func (c *dirCopy) SetLoner(uint64)       {}
func (c *dirCopy) Replicas() []wire.Rank { return c.ranks }

// dir is the directory, when it is ours and in the cache.
func (c *dirCopy) dir() *cache.Inode {
	if in := c.r.cache.Inode(c.ino); c.own && in != nil && !in.IsStub() {
		return in
	}
	return nil
}

// ---- who has one ---------------------------------------------------------------------------------

func (r *Rank) findCopy(ino wire.Ino) (int, bool) {
	return slices.BinarySearchFunc(r.copies, ino, func(c *dirCopy, ino wire.Ino) int { return cmp.Compare(c.ino, ino) })
}

// copyOf is our copy of a directory; nil: we have none.
func (r *Rank) copyOf(ino wire.Ino) *dirCopy {
	if len(r.copies) == 0 {
		return nil
	}
	if i, has := r.findCopy(ino); has {
		return r.copies[i]
	}
	return nil
}

// makeCopy is copyOf, which makes one that knows of nobody. One of another rank's directory permits nothing until that rank has begun it.
func (r *Rank) makeCopy(ino wire.Ino, own bool) *dirCopy {
	i, has := r.findCopy(ino)
	if has && r.copies[i].own == own {
		return r.copies[i]
	}
	r.lookAtCopies()
	c := &dirCopy{r: r, ino: ino, own: own}
	if has { // the directory has changed its rank since
		c.before = r.copies[i]
		r.copies = slices.Delete(r.copies, i, i+1)
		r.voidCopy(c.before)
	}
	c.lock[0].Init(locker.IFile, c)
	r.copies = slices.Insert(r.copies, i, c)
	if !own {
		c.lock[0].BeginReplica(stateNamed("lock"))
	}
	return c
}

// voidCopy lets all who wait for a copy go on that nobody drives any more: the directory is with another rank than it was.
func (r *Rank) voidCopy(c *dirCopy) {
	for len(c.others) > 0 {
		r.endCopy(c, &c.others[0])
	}
	c.own, c.id, c.next, c.words, c.says = false, 0, nil, nil, nil
	c.lock[0].BeginReplica(stateNamed("mix"))
	r.engine.Touch(&c.lock[0])
	c.wake()
}

func stateNamed(name string) locker.State {
	s, _ := locker.IFile.Table().State(name)
	return s
}

// scatterLock is what must be held to change names of directory up, or of a part of one, beside its own lock; nil: nobody else has
// names of it. What a life before has promised or answered early is done before there are copies.
func (r *Rank) scatterLock(up *cache.Inode) *locker.Lock {
	if r.subtrees.NumImportedFrags() == 0 && r.subtrees.NumDistributed() == 0 || r.env.State != stateActive {
		return nil
	}
	if t := r.subtrees.FragRow(up); t != nil {
		if r.fault(FaultCopyIgnored) {
			return nil
		}
		return &r.makeCopy(t.Parent, r.subtrees.Apart(t)).lock[0] // apart: the directory has come here, and the part is about to be in it
	}
	if len(r.subtrees.ExportedFrags(up.Ino())) > 0 {
		return &r.makeCopy(up.Ino(), true).lock[0]
	}
	return nil
}

// wrNames names the locks that a change of names in up needs.
func (r *Rank) wrNames(q *request.Request, up *cache.Inode) {
	q.Locks.Wr(&up.Lock[cache.LockFile])
	q.Locks.Wr(r.scatterLock(up))
}

// ---- the rank that has the directory -----------------------------------------------------------------

// whole makes q wait until it is known what all parts of a directory have, and names the lock under which that stays so.
func (r *Rank) whole(q *request.Request, in *cache.Inode) errno.Code {
	if len(r.subtrees.ExportedFrags(in.Ino())) == 0 {
		return ok
	}
	c := r.makeCopy(in.Ino(), true)
	if !c.ready() {
		c.waiters = append(c.waiters, q.Waker())
		return q.Park(whyCopies)
	}
	q.Locks.Rd(&c.lock[0])
	return ok
}

// ready reports whether all ranks with parts have their copies, and each part is with one of them.
func (c *dirCopy) ready() bool {
	if c.stale || c.before != nil && c.before.lock[0].Held(locker.Wr) {
		return false
	}
	for _, m := range c.r.subtrees.ExportedFrags(c.ino) {
		f := c.at(m.Rank)
		if m.State != record.Exported || f == nil || f.has == nil {
			return false
		}
	}
	return true
}

func (c *dirCopy) at(rank wire.Rank) *farCopy {
	for i := range c.others {
		if c.others[i].rank == rank {
			return &c.others[i]
		}
	}
	return nil
}

// summed reports whether our newest counts and times of a directory are the truth: no other rank changes names of it.
func (r *Rank) summed(in *cache.Inode) bool {
	if !in.IsDir() || r.subtrees.NumDistributed() == 0 || len(r.subtrees.ExportedFrags(in.Ino())) == 0 {
		return true
	}
	c := r.copyOf(in.Ino())
	return c != nil && c.ready() && locker.Readable(&c.lock[0], 0)
}

// farParts is what other ranks have of a directory, while it is summed.
func (r *Rank) farParts(in *cache.Inode) wire.CopySays {
	sum := nothing
	if len(r.subtrees.ExportedFrags(in.Ino())) == 0 {
		return sum
	}
	if c := r.copyOf(in.Ino()); c != nil {
		for i := range c.others {
			if s := c.others[i].has; s != nil {
				sum.Entries += s.Entries
				sum.Subdirs += s.Subdirs
				sum.Change += s.Change
				sum.Mtime, sum.Ctime = wire.MaxTime(sum.Mtime, s.Mtime), wire.MaxTime(sum.Ctime, s.Ctime)
			}
		}
	}
	return sum
}

// wholeBits are the bits of a directory that speak of all its names.
const wholeBits = caps.FileShared | caps.LinkShared

// addParts completes the attributes of a directory by what other ranks have of it.
func (r *Rank) addParts(in *cache.Inode, a *wire.Attr) {
	if !in.IsDir() || r.subtrees.NumDistributed() == 0 {
		return
	}
	s := r.farParts(in)
	a.Size += s.Entries
	a.Nlink += uint32(s.Subdirs)
	a.Change += s.Change
	a.Mtime, a.Ctime = wire.MaxTime(a.Mtime, s.Mtime), wire.MaxTime(a.Ctime, s.Ctime)
}

// trustedWhole is what client c may have of wholeBits, of a directory that several ranks have names of.
func (r *Rank) trustedWhole(in *cache.Inode, c uint64) caps.Bits {
	if r.subtrees.FragFrozen(in) {
		return 0
	}
	x := r.copyOf(in.Ino())
	if x == nil || locker.Allowed(x, c)&caps.FileShared == 0 {
		return 0
	}
	if !x.ready() { // who has had it all along may keep it: nobody changes names before it comes back
		if rec := in.Caps.Get(c); rec != nil {
			return rec.Issued & wholeBits
		}
		return 0
	}
	return wholeBits
}

// copyShift: a part of a directory of ours has changed hands.
func (r *Rank) copyShift(ino wire.Ino) {
	if c := r.copyOf(ino); c != nil {
		c.stale = true
	}
	r.lookAtCopies()
}

// tendCopies gives copies to ranks that lack one, and forgets ours that are of no use.
func (r *Rank) tendCopies() {
	if !r.copiesDue.Due(r.env.Now) || r.env.State != stateActive {
		return
	}
	r.env.Timers.Stop(&r.copiesDue)
	for _, ino := range r.subtrees.Distributed() { // who waited for an old copy goes on in an order that repeats
		r.makeCopy(ino, true)
	}
	for _, c := range slices.Clone(r.copies) {
		if c.own {
			r.giveCopies(c)
		}
	}
	r.copies = slices.DeleteFunc(r.copies, func(c *dirCopy) bool {
		if c.own && len(r.subtrees.ExportedFrags(c.ino)) > 0 || !c.own && len(r.subtrees.ImportedFrags(c.ino)) > 0 {
			return false
		}
		idle := c.lock[0].Idle() && c.next == nil && !c.busy
		if !idle {
			r.env.Timers.Advance(&r.copiesDue, r.env.Now+copyAgain)
		}
		return idle
	})
	r.settle()
}

// lookAtCopies: tendCopies has something to do at the end of the step.
func (r *Rank) lookAtCopies() { r.env.Timers.Set(&r.copiesDue, max(r.env.Now, 1)) }

func (r *Rank) giveCopies(c *dirCopy) {
	parts := r.subtrees.ExportedFrags(c.ino)
	if c.stale || len(parts) == 0 {
		c.stale = false
		for len(c.others) > 0 {
			r.endCopy(c, &c.others[0])
		}
	}
	for _, m := range parts {
		if r.subtrees.Apart(m) {
			continue
		}
		f := c.at(m.Rank)
		if f != nil && f.has == nil && r.env.Now >= f.asked+copyAgain {
			r.endCopy(c, f)
			f = nil
		}
		if f == nil {
			r.giveCopy(c, m.Rank)
		}
	}
	if c.before != nil && c.before.lock[0].Held(locker.Wr) {
		r.env.Timers.Advance(&r.copiesDue, r.env.Now+copyAgain/100)
	} else {
		c.before = nil
	}
	for i := range c.others {
		if f := &c.others[i]; f.has == nil {
			r.env.Timers.Advance(&r.copiesDue, f.asked+copyAgain)
		}
	}
	if len(c.waiters) > 0 && c.ready() {
		c.wake()
	}
}

// copyAgain is after how long a copy is given anew that has not begun: the answer is lost when the session toward us
// begins anew just then.
const copyAgain = 1e9

func (r *Rank) giveCopy(c *dirCopy, to wire.Rank) {
	r.copySeq++
	f := farCopy{rank: to, id: uint64(r.cfg.Epoch)<<32 | r.copySeq, asked: r.env.Now}
	i, _ := slices.BinarySearch(c.ranks, to)
	c.others, c.ranks = slices.Insert(c.others, i, f), slices.Insert(slices.Clone(c.ranks), i, to)
	r.peers.Send(to, 0, &wire.Copy{Ino: c.ino, ID: f.id, State: locker.IFile.Table().Row(c.lock[0].Born()).Name})
}

// endCopy: what that rank says of it means nothing any more.
func (r *Rank) endCopy(c *dirCopy, f *farCopy) {
	i := slices.Index(c.ranks, f.rank)
	gone := f.rank
	c.others, c.ranks = slices.Delete(c.others, i, i+1), slices.Delete(slices.Clone(c.ranks), i, i+1)
	r.engine.ReplicaGone(&c.lock[0], gone)
	r.lookAtCopies()
}

func (c *dirCopy) wake() {
	list := c.waiters
	c.waiters = nil
	for _, fn := range list {
		fn()
	}
}

// copiesUp: a session with another rank begins anew, and what was said may be lost.
func (r *Rank) copiesUp(with wire.Rank) {
	for _, c := range r.copies {
		if f := c.at(with); f != nil {
			r.endCopy(c, f)
		}
		if !c.own && c.of == with && c.id != 0 {
			r.peers.Send(with, 0, &wire.CopySays{Ino: c.ino, ID: c.id, Lost: true})
		}
	}
}

// onCopySays hears of another rank's copy of a directory of ours.
func (r *Rank) onCopySays(from wire.Rank, m *wire.CopySays) {
	c := r.copyOf(m.Ino)
	if c == nil || !c.own {
		return
	}
	f := c.at(from)
	if f == nil || f.id != m.ID && !r.fault(FaultCopyFormer) {
		return // of another life, or of before a part changed hands
	}
	word := locker.Msg(m.Word)
	switch {
	case m.Lost:
		r.endCopy(c, f)
		return
	case word == copyBegins:
		f.has = m
		if in := c.dir(); in != nil {
			r.engine.Reissue(in)
		}
		if c.ready() {
			c.wake()
		}
		return
	case word.Sums() && !r.fault(FaultCopyOldSums):
		f.has = m
	}
	if err := r.engine.Receive(&c.lock[0], from, word); err != nil {
		r.logf(LogError, "mds.%d: %v", from, err)
		r.endCopy(c, f)
	}
}

// timesSet: all parts have taken over a time that somebody has set.
func (r *Rank) timesSet(ino wire.Ino, t wire.Time) {
	if c := r.copyOf(ino); c != nil {
		for i := range c.others {
			if f := &c.others[i]; f.has != nil {
				has := *f.has
				has.Mtime = t
				f.has = &has
			}
		}
	}
}

// ---- a rank that has a part --------------------------------------------------------------------------

// onCopy takes the word of the rank that has the directory.
func (r *Rank) onCopy(from wire.Rank, m *wire.Copy) {
	word := locker.Msg(m.Word)
	if word == copyBegins {
		r.offered(from, m)
		return
	}
	c := r.copyOf(m.Ino)
	switch {
	case c == nil || c.own || c.id != m.ID && !r.fault(FaultCopyFormer):
	case c.next != nil:
		c.words = append(c.words, word)
	default:
		r.hearWord(c, word)
	}
}

func (r *Rank) hearWord(c *dirCopy, word locker.Msg) {
	if err := r.engine.Receive(&c.lock[0], c.of, word); err != nil {
		r.logf(LogError, "mds.%d: %v", c.of, err)
		r.peers.Send(c.of, 0, &wire.CopySays{Ino: c.ino, ID: c.id, Lost: true})
	}
}

// bornStates are those in which a copy may begin.
var bornStates = []string{"sync", "lock", "mix", "sync>mix_acked", "mix>sync_acked"}

// offered takes a copy, which begins when it can.
func (r *Rank) offered(from wire.Rank, m *wire.Copy) {
	if !slices.Contains(bornStates, m.State) {
		r.logf(LogError, "mds.%d gives a copy of %v in state %q", from, m.Ino, m.State)
		return
	}
	if c := r.copyOf(m.Ino); c != nil && c.own && !c.lock[0].Idle() || len(r.subtrees.ImportedFrags(m.Ino)) == 0 && r.subtrees.IncomingFrag(m.Ino) == nil {
		return // it is on its way between us: the directory's rank will see
	}
	for _, ino := range r.subtrees.ImportedFrags(m.Ino) {
		if r.subtrees.Get(ino).Rank != from {
			return // it does not have the directory any more, or we have not heard yet that it has
		}
	}
	c := r.makeCopy(m.Ino, false)
	if c.of == from && m.ID <= c.id {
		return // older than what we have
	}
	c.of, c.id, c.next, c.words, c.says, c.parts = from, m.ID, m, nil, nil, nil
	r.beginCopy(c)
}

// beginCopy goes on when all that we are to have of the directory is here, and nobody changes names under the copy that was before.
func (r *Rank) beginCopy(c *dirCopy) {
	if t := r.subtrees.IncomingFrag(c.ino); t != nil {
		t.Wait(func() { r.begins = append(r.begins, c) })
		return
	}
	l := &c.lock[0]
	state := stateNamed(c.next.State)
	if l.Held(locker.Wr) && c.next.State != "mix" {
		if l.State() == "mix" {
			r.hearWord(c, locker.MsgLock) // its answer comes when they have ended: Tell
		}
		return
	}
	c.next = nil
	l.BeginReplica(state)
	r.engine.Touch(l)
	r.sayCopy(c, copyBegins)
	words := c.words
	c.words = nil
	for _, w := range words {
		r.hearWord(c, w)
	}
}

// learnParts keeps the fragment tree with our copy, which begins anew whenever a part changes hands: so a name can be moved to any part without a
// question to the rank that has the directory.
func (r *Rank) learnParts(dir wire.Ino, parts []wire.PartAt) {
	if c := r.copyOf(dir); c != nil && !c.own {
		c.parts = parts
	}
}

// knownPart is the part of a directory that a name belongs to, when another rank has the directory; Ino 0: that one is to be asked.
func (r *Rank) knownPart(dir wire.Ino, name string) (l wire.Lead) {
	if c := r.copyOf(dir); c != nil && !c.own {
		cookie := wire.NameCookie(name)
		for i := range c.parts {
			if p := &c.parts[i]; p.Frag.Has(cookie) && p.Frag.Ino >= wire.FirstFreeIno && p.Rank >= 0 && p.Rank < wire.MaxRanks {
				return wire.Lead{Ino: p.Frag.Ino, Type: record.ModeDir, At: p.Rank}
			}
		}
	}
	return l
}

// sayCopy says a word, with what we have of the directory where that counts.
func (r *Rank) sayCopy(c *dirCopy, word locker.Msg) {
	if !word.Sums() && word != copyBegins && len(c.says) == 0 {
		r.peers.Send(c.of, 0, &wire.CopySays{Ino: c.ino, ID: c.id, Word: uint8(word)})
		return
	}
	if c.says = append(c.says, word); !c.busy {
		r.sumCopy(c)
	}
}

// sumCopy counts what our parts have, and says what was to be said.
func (r *Rank) sumCopy(c *dirCopy) {
	sum, stamp := nothing, journal.Pos(0)
	for _, ino := range r.subtrees.ImportedFrags(c.ino) {
		in := r.cache.Inode(ino)
		if in == nil || in.IsStub() {
			c.busy = true
			r.locator.Open(ino, func(*cache.Inode) { r.summedOn(c) })
			return
		}
		d := r.cache.DirOf(in)
		if !d.HasHeader() {
			c.busy = true
			r.cache.FetchHeader(d)
			d.OnRead(func() { r.summedOn(c) })
			return
		}
		h := &d.Header
		sum.Entries += h.Entries
		sum.Subdirs += h.Subdirs
		sum.Change += h.Change
		sum.Mtime, sum.Ctime = wire.MaxTime(sum.Mtime, h.Mtime), wire.MaxTime(sum.Ctime, h.Ctime)
		stamp = max(stamp, issuer.StampFor(in, nil, wire.MaskFile))
	}
	words := c.says
	c.says = nil
	for _, w := range words {
		m := sum
		m.Ino, m.ID, m.Word = c.ino, c.id, uint8(w)
		r.peers.Send(c.of, stamp, &m)
	}
}

func (r *Rank) summedOn(c *dirCopy) {
	if c.busy = false; len(c.says) > 0 {
		r.sumCopy(c)
	}
}

// ---- between the two: locker.Host ----------------------------------------------------------------------

// Tell implements locker.Host.
func (r *Rank) Tell(to wire.Rank, l *locker.Lock, m locker.Msg) {
	switch o := l.Object().(type) {
	case *published:
		r.tellReplica(to, o, m)
	case *replica:
		r.peers.Send(o.of, 0, &wire.ReplicaSays{Ino: o.ino, ID: o.id, Word: uint8(m)})
	case *dirCopy:
		r.tellCopy(to, l, o, m)
	}
}

func (r *Rank) tellCopy(to wire.Rank, l *locker.Lock, c *dirCopy, m locker.Msg) {
	switch {
	case c.own:
		r.peers.Send(to, 0, &wire.Copy{Ino: c.ino, ID: c.at(to).id, Word: uint8(m)})
	case c.next != nil:
		if m.Ack() { // those who changed names under the copy before have ended
			r.engine.Touch(l)
			r.begins = append(r.begins, c)
		}
	case c.id != 0:
		r.sayCopy(c, m)
	}
}

// touchCopies lets the locks of copies see what clients have given back.
func (r *Rank) touchCopies() {
	for _, c := range r.copies {
		if l := &c.lock[0]; c.own && (!l.Steady() || l.Contended()) {
			r.engine.Touch(l)
		}
	}
	for len(r.begins) > 0 {
		c := r.begins[0]
		if r.begins = r.begins[1:]; c.next != nil {
			r.beginCopy(c)
		}
	}
}
