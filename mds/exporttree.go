package mds

import (
	"slices"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/issuer"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/wire"
)

// What lies below a directory on its way (docs/internals/ranks.md). What the importer needs is in the objects before
// it is asked, so that the message has the directory alone, and what clients hold comes home, so that nothing
// of theirs is in it either:
//
//	read      every directory below is read, while all goes on; what cannot be moved is found
//	drain     frozen: requests that name what is below park, every cap comes back but for p, every lease
//	trim      the journal begins anew behind all that: the objects and the index have what is below, and
//	          no replay will come across it (a later one would otherwise flush over what the importer wrote)
//	offer     export.go
//
// An empty directory goes the same way: names that went from it are still in its object, and what was
// moved out of it is still there by the index.
//
// A client with a file open keeps it: its cap ends with the hand-over and it asks the other rank for
// another one (CapExport); so that a name removed there meanwhile does not take the file with it, the
// importer purges nothing for a while (awaitGuests).

// treePhase is how far an export with contents has come.
type treePhase uint8

const (
	treeRead treePhase = iota
	treeEase           // precopy.go, as the next two
	treeWarmHead
	treeWarm
	treeDrain // frozen from here on
	treeHead  // the journal's new beginning is due at the end of the step
	treeTrim
	treeOffer
)

// exportTree is what an export knows of what is below.
type exportTree struct {
	phase  treePhase
	unread []*cache.Inode  // directories below that are still to be read
	names  int             // … names in those that were
	rounds int             // how often it was read
	bare   *cache.Inode    // what was in this one was read last
	todo   []*cache.Inode  // drain: who may still be in use
	leased []*cache.Dentry // … and names with leases
	mark   journal.Pos     // trim: where the journal is to begin
	pace   subtree.Window  // ease: how many may be asked for …
	eased  int64           // … and when the last idle cap came
	asked  []*cache.Inode  // … of whom more are to come
	look   int64           // … what has come is not looked at sooner …
	missed bool            // … and something may have
	named  []*cache.Dentry // … names with leases that are asked for next
	list   []*cache.Inode  // … what is looked at again …
	again  bool            // … and is now
	far    []*cache.Dentry // names below of directories that others have (bounds.go)
}

// Names below a directory that is handed over at once: all are looked at in one step, several times. With more it goes
// in pieces (exportpieces.go).
const (
	exportNames = 20_000
	maxExport   = 100_000
)

// planTree brings the export of a directory with contents as far as it comes without its locks: all below is
// read, then frozen.
func (r *Rank) planTree(q *request.Request, in *cache.Inode, to wire.Rank, pin int32) errno.Code {
	x := r.exports[in.Ino()]
	if x != nil && x.Req == q.ID() && (x.To != to || x.pin != pin) {
		// Its name has gone to another rank since, or has come here, while below it everything went on.
		r.cancelExport(x)
		x = nil
	}
	if e := r.mayTake(q, in, to, x == nil || x.cut.asleep); e != ok {
		return e
	}
	if x == nil {
		if ext(q).wish == nil || !ext(q).wish.unpinned {
			r.stopSpread(in.Ino())
		}
		x = &export{Export: subtree.Export{Root: in, To: to, Req: q.ID()}, q: q, pin: pin}
		r.subtrees.BeginExport(&x.Export)
		x.tree.phase = treeRead
		x.tree.unread = []*cache.Inode{in}
		r.exports[in.Ino()] = x
	}
	if x.Req != q.ID() { // another wish for the same directory, which is being read
		x.Wait(q.Waker())
		return q.Park(request.WaitExport)
	}
	if x.cut.out > 0 {
		return q.Park(whyPieces)
	}
	x.cut.asleep = false
	if x.tree.phase == treeRead {
		if e := r.readTree(q, x); e != ok {
			return e
		}
		if e := r.ease(x); e != ok {
			return e
		}
	}
	if x.late {
		if !r.patient(x) {
			r.freezes.GaveUp++
			return eTIMEDOUT
		}
		r.cancelExport(x)
		return r.planTree(q, in, to, pin)
	}
	if x.tree.phase < treeDrain {
		if e := r.precopy(q, x); e != ok {
			return e
		}
		if r.locks.AwaitImports(q) { // some may be below
			return parked
		}
		return r.freeze(x)
	}
	return ok
}

// readTree reads what is below, and finds what stands against it.
func (r *Rank) readTree(q *request.Request, x *export) errno.Code {
	t := &x.tree
	for len(t.unread) > 0 {
		in := t.unread[len(t.unread)-1]
		if in.Dropped() { // removed, or pushed out of the cache
			return r.readAgain(x)
		}
		if !in.IsDir() { // a file by itself (movefile.go)
			t.unread = t.unread[:len(t.unread)-1]
			continue
		}
		d, e := q.Fetch(in)
		if e != ok {
			return e
		}
		var bare []*cache.Dentry
		var subs []*cache.Inode
		d.Ascend(func(dn *cache.Dentry) bool {
			switch {
			case dn.Kind() == record.Remote: // the name goes, its inode stays where it is: the record or the table says whose
			case dn.Type() != record.ModeDir:
			case dn.Inode() == nil:
				bare = append(bare, dn)
			case dn.Inode().Rec.ExportPin() != 0 && ext(q).wish != nil && ext(q).wish.unpinned:
				e = ePERM
			default:
				subs = append(subs, dn.Inode())
			}
			return e == ok
		})
		if e != ok {
			return e
		}
		if len(bare) > 0 { // all at once: one by one, each could push another out of a full cache
			if t.bare == in { // … and they do if it has no room for them together
				t.rounds++
				x.KeepDirs = true
			}
			if t.bare = in; t.rounds > maxRounds {
				return eBUSY
			}
			r.cache.LoadInodes(bare, q.Waker())
			return q.Park("inodes are being read")
		}
		t.names += d.Len() - len(d.Frags())
		t.unread = append(t.unread[:len(t.unread)-1], subs...)
		if t.names > r.most() && len(t.unread) > 0 {
			if e := r.inPieces(q, x); e != ok {
				return e
			}
		}
	}
	return r.inPieces(q, x)
}

// maxRounds is how often what is below is read when it changes, or leaves the cache, while that goes on.
const maxRounds = 5

func (r *Rank) readAgain(x *export) errno.Code {
	t := &x.tree
	x.KeepDirs = true
	if t.rounds++; t.rounds > maxRounds {
		return eBUSY
	}
	t.phase, t.unread, t.names = treeRead, append(t.unread[:0], x.Root), 0
	x.q.Requeue()
	return x.q.Park("directory is being read")
}

// unread is treeOf's word for a directory that is not in the cache.
const unread = eAGAIN

// treeOf lists the cached inodes below in, itself first, and the names there that lead to directories of others.
// e: something of it is not as readTree left it.
func (r *Rank) treeOf(in *cache.Inode) (list []*cache.Inode, far []*cache.Dentry, e errno.Code) {
	list = []*cache.Inode{in}
	for i := 0; i < len(list); i++ {
		d := list[i].Dir()
		if d == nil {
			if list[i].IsDir() {
				return nil, nil, unread
			}
			continue
		}
		if !d.Complete() {
			return nil, nil, unread
		}
		d.Ascend(func(dn *cache.Dentry) bool {
			switch {
			case dn.IsForeignDir():
				if far = append(far, dn); r.subtrees.Get(dn.Ino()) == nil {
					r.logf(LogError, "%v leads to a directory of another rank, and nobody knows of which", dn)
					e = eIO
				}
			case dn.Kind() == record.Remote:
			case dn.Inode() != nil:
				list = append(list, dn.Inode())
			case dn.Type() == record.ModeDir:
				e = unread
			}
			return e == ok
		})
		if e != ok {
			return nil, nil, e
		}
	}
	return list, far, ok
}

// inodesOf counts what users have of a list, as names are counted: a directory may have very many fragments that are empty.
func inodesOf(list []*cache.Inode) (n int) {
	for _, in := range list {
		if !in.IsFrag() {
			n++
		}
	}
	return n
}

// freeze stops all that is below x.Root, and asks clients for what they have of it.
func (r *Rank) freeze(x *export) errno.Code {
	list, far, e := r.treeOf(x.Root)
	if e == unread || inodesOf(list) > 2*r.most() { // what was read changed meanwhile
		return r.readAgain(x)
	}
	if e != ok {
		return e
	}
	if x.tree.far = far; !r.subtrees.Acknowledged(far) {
		if r.env.Now-x.tree.eased >= 2*easePatience {
			return eBUSY
		}
		return x.q.Park(whyBounds)
	}
	for _, in := range list {
		if o := r.exports[in.Ino()]; o != nil && o != x {
			return eBUSY
		}
	}
	x.attempt = r.env.NewID()
	x.tree.phase, x.tree.todo = treeDrain, list
	x.Root.Frozen, x.Root.Freezing, x.frozen, x.path = true, false, r.env.Now, r.replicas.Ancestors.Path(x.Root)
	r.freezePart(x)
	var frozen bool
	if x.lockers, frozen = r.locks.Freeze(x.Root.Ino(), x.attempt, x.To, list); !frozen {
		return eBUSY
	}
	for _, in := range list {
		if in == x.Root || capsInUse(in) {
			r.engine.Changed(in)
			r.engine.Reissue(in)
		}
		if in.Dir() != nil {
			r.takeLeases(x, in.Dir())
		}
	}
	// Requests that are below already hold locks there, or wait for some: run again they find it frozen.
	for _, s := range r.sessions.All() {
		for _, q := range r.requests.Parked(s) {
			if q != x.q && !r.locks.Queued(q) {
				q.Wake()
			}
		}
	}
	return ok
}

// capsInUse reports whether a client has more than p of in.
func capsInUse(in *cache.Inode) bool {
	return slices.ContainsFunc(in.Caps.All(), func(rec *caps.Record) bool { return (rec.Issued|rec.Pending)&^caps.Pin != 0 })
}

// drained looks whether nothing below is in use any more; it asks for what is.
func (r *Rank) drained(x *export) bool {
	t := &x.tree
	for len(t.leased) > 0 && !r.fault(FaultLeasesStay) {
		if dn := t.leased[len(t.leased)-1]; !dn.Dropped() && len(dn.Leases()) > 0 {
			for _, l := range dn.Leases() {
				if l.RevokedAt == 0 { // given since: its client kept the name when Fs came back (keepNames)
					r.leases.Revoke(l)
				}
			}
			return false
		}
		t.leased = t.leased[:len(t.leased)-1]
	}
	for len(t.todo) > 0 {
		in := t.todo[len(t.todo)-1]
		if !in.Dropped() && r.frozenBy(in) != x {
			r.locks.ThawFile(in) // what was under way at the freeze took it away: to links/, at its second name
		} else if !in.Dropped() && !r.still(x, in) {
			return false
		}
		t.todo = t.todo[:len(t.todo)-1]
	}
	return x.partStill() && len(r.stats.Loading()) == 0 // sums that are still looked for could change something below
}

// still reports whether nobody uses in, which is below x.Root or that itself, and clients have no more than p of it.
func (r *Rank) still(x *export, in *cache.Inode) bool {
	idle := in == x.Root || in.Pins() == 0 // the request that drives it has x.Root, and its locks
	for i := range in.Lock {
		idle = idle && (in == x.Root || in.Lock[i].Idle())
	}
	for _, rec := range in.Caps.All() {
		if rec.Issued&^caps.Pin != 0 {
			if idle = false; !rec.Revoking() {
				r.engine.Reissue(in) // what was under way at the freeze has brought it here since
			}
		}
	}
	if !idle || in.IsStub() || in.Purging || in.Busy() {
		return false
	}
	if len(in.Rec.Ranges) > 0 {
		n := len(in.Rec.Ranges)
		if issuer.PruneRanges(in); len(in.Rec.Ranges) < n {
			r.updates.SubmitInode(in)
		}
		if len(in.Rec.Ranges) > 0 {
			return false
		}
	}
	d := in.Dir()
	if d == nil {
		return true
	}
	if d.Reading() || r.leases.HoldsFs(d) {
		return false
	}
	leased := false
	for _, dn := range d.All { // all of them: which name the map shows first decides nothing
		leased = leased || len(dn.Leases()) > 0
		idle = idle && dn.Pins() == 0 && dn.Lock[0].Idle()
	}
	if leased && !r.fault(FaultLeasesStay) {
		r.takeLeases(x, d) // names kept when Fs came back (keepNames)
		return false
	}
	return idle
}

// takeLeases asks all leases on d's names back.
func (r *Rank) takeLeases(x *export, d *cache.Dir) {
	if r.fault(FaultLeasesStay) {
		return
	}
	for _, dn := range d.Sorted() {
		r.takeLease(x, dn)
	}
}

func (r *Rank) takeLease(x *export, dn *cache.Dentry) {
	if dn.Dropped() || len(dn.Leases()) == 0 || r.fault(FaultLeasesStay) {
		return
	}
	x.tree.leased = append(x.tree.leased, dn)
	for _, l := range dn.Leases() {
		if l.RevokedAt == 0 {
			r.leases.Revoke(l)
		}
	}
}

// trimmed reports whether the objects have all that is below; changed: something happened there since the
// journal began anew (the size of a file was found out, whose writer had died with a rank).
func (r *Rank) trimmed(x *export) (done, changed bool, e errno.Code) {
	list, far, e := r.treeOf(x.Root)
	if e != ok {
		return false, false, e
	}
	x.tree.far = far
	x.tree.todo = append(x.tree.todo[:0], list...)
	done = r.drained(x) && !x.Root.Primary().Dir().Flushing()
	for _, in := range list {
		d := in.Dir()
		done = done && !(d != nil && d.Flushing())
		changed = changed || d != nil && d.Dirty() || in.RstatDirty && in != x.Root // what that one owes goes along
	}
	return done && !changed, changed, ok
}

// driveTree takes an export with contents further; true: it may be offered, or committed.
func (r *Rank) driveTree(q *request.Request, x *export) (bool, errno.Code) {
	t := &x.tree
	for {
		switch t.phase {
		case treeDrain:
			if !r.drained(x) {
				return false, q.ParkLocked("caps and leases come back")
			}
			t.phase = treeHead
		case treeHead:
			return false, q.ParkLocked("the journal begins anew")
		case treeTrim:
			if r.log.Start() < t.mark {
				return false, q.ParkLocked("the directories are being written")
			}
			t.phase = treeOffer
		default:
			done, changed, e := r.trimmed(x)
			switch {
			case e == unread:
				return false, eBUSY
			case e != ok || done:
				return done, e
			case !changed:
				return false, q.ParkLocked("what is below is looked at") // by somebody who will be told whose it is

			case x.offered:
				return false, eBUSY
			}
			t.phase = treeDrain
			if t.todo, t.far, e = r.treeOf(x.Root); e != ok {
				return false, e
			}
		}
	}
}

// beginAnew ends a step in which an export wants the journal to begin behind what is below it: the sums go
// up first, as they change records on their way.
func (r *Rank) beginAnew() {
	if len(r.exports) == 0 {
		return
	}
	begun := journal.Pos(0)
	anew := func() journal.Pos { // several that begin together need one beginning
		if r.log.End() != begun {
			r.newSegment()
			begun = r.log.End()
		}
		return r.log.LastSegment()
	}
	for _, x := range r.sortedExports() {
		if x.tree.phase == treeTrim || x.tree.phase == treeWarm {
			r.log.ExpireSoon() // the new beginning may be durable now
		}
		warm := x.tree.phase == treeWarmHead
		if x.tree.phase != treeHead && !warm || !x.alive() {
			continue
		}
		r.stats.PropagateAll()
		if warm {
			x.tree.phase, x.tree.mark = treeWarm, anew()
			r.log.ExpireBefore(x.tree.mark)
			continue
		}
		if len(r.stats.Loading()) > 0 {
			x.tree.phase, x.tree.todo, x.q.Reason = treeDrain, x.tree.todo[:0], "sums below are still looked for"
			continue
		}
		if r.fault(FaultOldJournal) {
			r.cache.FlushAll()
			x.tree.phase, x.tree.mark = treeTrim, 0
			continue
		}
		x.tree.phase, x.tree.mark = treeTrim, anew()
		x.q.Reason = "the directories are being written"
		r.log.ExpireBefore(x.tree.mark)
	}
}

// treeMoves reports whether an export with contents can be looked at again.
func (r *Rank) treeMoves(x *export) bool {
	switch x.tree.phase {
	case treeEase:
		return r.idleCame(x)
	case treeDrain:
		return r.drained(x)
	case treeWarm:
		return r.log.Start() >= x.tree.mark && r.subtrees.Acknowledged(x.tree.far)
	case treeTrim:
		return r.log.Start() >= x.tree.mark
	case treeOffer:
		return x.acked || !x.offered
	}
	return false
}

// forgetTree drops what is below x.Root, which is another rank's as of pos.
func (r *Rank) forgetTree(x *export, list []*cache.Inode, pos journal.Pos) {
	told := issuer.ExportNotices{}
	for _, in := range slices.Backward(list) {
		r.locks.Exported(in, x.To, pos)
		r.caps.Export(in, told)
		if in != x.Root { // that one goes when the request that holds it is done
			r.cache.Forget(in)
		}
	}
	r.caps.SendExports(told, x.To, pos)
}

// unfreeze lets what is below go on: it stays.
func (r *Rank) unfreeze(x *export) {
	x.Root.Freezing = false
	if x.tree.phase < treeDrain {
		return
	}
	r.locks.Thaw(x.Root.Ino())
	list := []*cache.Inode{x.Root}
	for i := 0; i < len(list); i++ {
		r.engine.Changed(list[i])
		r.engine.Reissue(list[i])
		if d := list[i].Dir(); d != nil {
			d.Ascend(func(dn *cache.Dentry) bool {
				if dn.Kind() == record.Primary && dn.Inode() != nil {
					list = append(list, dn.Inode())
				}
				return true
			})
		}
	}
}

// ---- the importer's side ------------------------------------------------------------------

// awaitGuests holds purges back for a while, at an importer and at a rank that has just come back: clients that
// have files open are on their way with the news that those are here. Who is not there after a session's
// validity and as much again for the rank that is to tell it is not heard of any more.
func (r *Rank) awaitGuests() {
	if r.fault(FaultNoGuests) {
		return
	}
	r.strays.Hold(r.env.Now+2*r.sessions.Times.Validity, r.inos.Next())
}

// indexDirs does that for all directories of which the objects do not have where they are: of a life before, or
// of a time when nobody else looked.
func (r *Rank) indexDirs() {
	for _, d := range slices.Clone(r.cache.DirtyDirs()) {
		for _, dn := range d.DirtyDentries() {
			if dn.Kind() == record.Primary && dn.Type() == record.ModeDir {
				r.cache.WhenIndexed(dn, func() {})
				break // they are written together
			}
		}
	}
}

// lockersDue is until when an offer waits for clients that are to tell the other rank of their locks; 0: for none.
func (r *Rank) lockersDue(x *export) int64 {
	if !x.offered || x.acked || len(x.lockers) == 0 {
		return 0
	}
	return x.since + r.sessions.Times.Revoke
}
