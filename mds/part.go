package mds

import (
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

// A part is what one rank does of an operation that several do together (pact.go): names that are to
// lead elsewhere, inodes that lose or get a name. Each rank plans, checks and does its own part by the
// same rules, whoever coordinates:
//
//	plan    look all of it up, name the locks
//	check   with the locks held: it is as the coordinator thinks, and nothing stands against it
//	do      one entry with whole new records
//
// Names move, inodes stay where they are: one whose name goes to another rank is at home in links/ from
// then on, as one with several names is (5.1). A directory's home there goes with a line of the table of
// moves, exactly as if it had been handed over (internal/subtree).
type part struct {
	id      uint64
	now     wire.Time
	path    string // where the directory of the new name is, for people
	names   []partName
	inodes  []partInode
	ascents []wire.Ascent
	decided bool            // a life before had promised it: whether there is room is not asked any more
	first   bool            // no other rank has prepared its part yet
	way     []*cache.Dentry // the names on them, pinned
}

type partName struct {
	wire.NameChange
	dn *cache.Dentry
}

type partInode struct {
	wire.InodeChange
	in *cache.Inode
}

func (n *partName) changes() bool { return n.Was != n.Now }

// nameOf is the name of the part that is dn; nil: none.
func (p *part) nameOf(dn *cache.Dentry) *partName {
	for i := range p.names {
		if p.names[i].dn == dn {
			return &p.names[i]
		}
	}
	return nil
}

// planPart looks up what p speaks of and names its locks. eAGAIN: something is on its way to another rank;
// who waited for that with locks of other ranks held could wait for ever.
func (r *Rank) planPart(q *request.Request, p *part) errno.Code {
	for i := range p.names {
		n := &p.names[i]
		if in := r.cache.Inode(n.Name.Dir); in != nil && (r.subtrees.FrozenBy(in) != nil || r.subtrees.NameFrozen(in, n.Name.Name)) {
			return eAGAIN
		}
		d, e := q.Dir(n.Name.Dir)
		if e != ok {
			return e
		}
		_, frag := cache.FragNumber(n.Name.Name)
		if frag {
			n.dn, e = r.planFragName(q, d, n.Name.Name, n.Was.Ino != 0)
		} else {
			n.dn, e = q.Lookup(d, n.Name.Name)
		}
		if e != ok {
			return e
		}
		q.Locks.X(&n.dn.Lock[0])
		if n.changes() && !frag {
			r.wrNames(q, d)
			if l := r.replicas.FragStats.Lock(d); l != nil && !p.first && !q.Locks.Holds(l, locker.Wr) && !l.Free(locker.Wr, q.Locks.Owner) {
				r.engine.Scatter(l) // what would have to end first may wait for who waits for us
				return eAGAIN
			}
		}
	}
	for i := range p.inodes {
		if e := r.planPartInode(q, p, &p.inodes[i]); e != ok {
			return e
		}
	}
	return r.planAscents(q, p)
}

func (r *Rank) planPartInode(q *request.Request, p *part, x *partInode) errno.Code {
	var in *cache.Inode
	e := ok
	for i := range p.names { // a name is the shorter way, and the only one to what was never flushed
		if dn := p.names[i].dn; dn.Ino() == x.Ino && !dn.IsForeignDir() && !dn.IsForeignFile() {
			in, e = q.Follow(dn)
			break
		}
	}
	if in == nil && e == ok {
		if in = r.cache.Inode(x.Ino); in != nil && r.subtrees.FrozenBy(in) != nil {
			return eAGAIN
		}
		in, e = q.Inode(x.Ino)
	}
	if e != ok {
		return e
	}
	if in.Frozen {
		return eAGAIN
	}
	x.in = in
	q.Locks.X(r.replicas.Ancestors.Lock(in))
	q.Locks.X(&in.Lock[cache.LockLink])
	if p.nameOf(in.Primary()) == nil {
		q.PinDentry(in.Primary())
		q.Locks.X(&in.Primary().Lock[0]) // that it is at home there stays so
	}
	if in.IsDir() {
		if e := q.FetchHeader(in); e != ok { // its sums go to the new name
			return e
		}
	}
	if !x.Got.None() {
		if !in.Primary().Dir().Inode().Ino().IsLinksDir() {
			_, e = q.LinksDentry(in.Ino())
		}
		return e
	}
	if in.IsDir() {
		if _, e := q.Fetch(in); e != ok {
			return e
		}
		if in.Dir().Header.Entries == 0 && len(in.Dir().Frags()) > 0 {
			if e := r.dissolve(q, in); e != ok {
				return e
			}
		}
		q.Locks.Rd(&in.Lock[cache.LockFile])
	}
	if in.Rec.Nlink <= 1 {
		_, e = q.StrayDentry(in.Ino())
	}
	return e
}

// leadNow is what a name leads to; false: it is not decided whose that is.
func (r *Rank) leadNow(dn *cache.Dentry) (wire.Lead, bool) {
	l := wire.Lead{Ino: dn.Ino(), Type: dn.Type(), At: r.cfg.Rank}
	switch {
	case dn.IsNull():
		return wire.Lead{}, true
	case dn.IsForeignDir():
		m := r.subtrees.Get(dn.Ino())
		if m == nil || m.State != record.Exported {
			return l, false
		}
		l.At = m.Rank
	case dn.IsForeignFile():
		l.At = r.locator.FileRank(dn)
	}
	return l, true
}

// checkPart sees whether p can be done, its locks held. eAGAIN: not as it is put; then name leads to found,
// or, without a name, it is to be tried again a little later.
func (r *Rank) checkPart(p *part) (e errno.Code, name wire.NameAt, found wire.Lead) {
	for i := range p.names {
		n := &p.names[i]
		lead, decided := r.leadNow(n.dn)
		switch {
		case !decided:
			return eAGAIN, name, found
		case lead.Ino != n.Was.Ino:
			return eAGAIN, n.Name, lead
		case n.dn.IsFrag() && n.Was.Ino != 0 && n.dn.Dir().Header.From != 0:
			return eAGAIN, name, found // names are on their way there since it was put down
		case n.changes() && n.Now.Ino != 0 && n.dn.Parent().IsStray():
			return eNOENT, name, found // a removed directory takes no names
		}
	}
	for i := range p.inodes {
		x := &p.inodes[i]
		lead := wire.Lead{Ino: x.Ino, Type: x.in.Rec.Mode & record.ModeType, At: r.cfg.Rank}
		if !x.Got.None() && x.in.Rec.HasBack(backOf(&x.Got)) {
			return eAGAIN, x.Got, lead // two names of one inode; or the Prepare is one that came twice
		}
		if e := r.checkPartInode(p, x); e != ok {
			return e, name, found
		}
		if i == 0 {
			found = lead
		}
	}
	if p.forbiddenByFlags() {
		return ePERM, name, found
	}
	return r.checkAscents(p), name, found
}

func (r *Rank) checkPartInode(p *part, x *partInode) errno.Code {
	in := x.in
	if !x.Lost.None() && p.nameOf(in.Primary()) == nil && !in.Rec.HasBack(backOf(&x.Lost)) {
		return eAGAIN // another rank has not heard yet of a change that is decided
	}
	switch {
	case in.Purging:
		return eNOENT
	case x.Got.None():
		if in.IsDir() && in.Dir().Header.Entries != 0 {
			return eNOTEMPTY
		}
	case x.Lost.None() && in.IsDir():
		return ePERM
	case x.Lost.None() && (in.Rec.Nlink >= wire.MaxLink || in.Rec.BackBytes() > record.MaxBackBytes), in.Rec.BackBytes() > record.MaxBackBytes+1<<19:
		return eMLINK
	case x.Lost.None() && r.full() && !p.decided:
		return eNOSPC
	}
	return ok
}

func backOf(n *wire.NameAt) record.Backpointer { return record.Backpointer{Dir: n.Dir, Name: n.Name} }

// doPart changes the cache; ent gets all that it touched. First the names let go, then the inodes find
// their new places, then names lead to what they are to.
func (r *Rank) doPart(ent *entry, p *part) {
	for i := range p.names {
		if n := &p.names[i]; n.changes() && !n.dn.IsNull() {
			r.stats.Count(n.dn, -1)
			r.cache.Unbind(n.dn)
			ent.AddDentry(n.dn)
		}
	}
	for i := range p.inodes {
		r.placeInode(ent, p, &p.inodes[i])
	}
	for i := range p.names {
		if n := &p.names[i]; n.changes() {
			r.lead(ent, p, n)
			if !n.dn.IsFrag() {
				r.touchDir(n.dn.Dir())
			}
		}
	}
	for i := range p.names {
		r.nameLeft(ent, p, &p.names[i])
	}
}

// lead makes a null name lead to where it is to.
func (r *Rank) lead(ent *entry, p *part, n *partName) {
	dn, to := n.dn, &n.Now
	if to.Ino == 0 {
		return
	}
	if i := slices.IndexFunc(p.inodes, func(x partInode) bool { return x.Ino == to.Ino }); i >= 0 {
		in, kind := p.inodes[i].in, record.Remote
		if in.Primary() == nil {
			kind = record.Primary
		}
		r.cache.Bind(dn, kind, in)
	} else {
		rec := record.Dentry{Ino: to.Ino, Type: to.Type}
		if to.Type == record.ModeDir {
			rec.Nest = &record.Rstat{} // its rank tells what is in it
			r.subtrees.Replace(&ent.Update, record.Subtree{Ino: to.Ino, State: record.Exported, Rank: to.At, Attempt: p.id, Named: true, Parent: dn.Parent().Ino(), Name: dn.Name(), Path: r.pathOfName(dn)})
		} else {
			rec.At = int32(to.At) + 1
		}
		r.cache.BindRemote(dn, &rec)
	}
	if dn.IsFrag() {
		dn.Dir().Header.Frags = uint32(len(dn.Dir().Frags()))
	}
	r.stats.Count(dn, +1)
	ent.AddDentry(dn)
}

// placeInode lets an inode live where it is to after p, which its names here have let go of: at home under
// a name that it is about to get here, in links/, or among the strays.
func (r *Rank) placeInode(ent *entry, p *part, x *partInode) {
	in, v := x.in, &x.in.Rec
	v.Ctime = wire.MaxTime(v.Ctime, p.now)
	v.Change++
	if x.Lost.None() || r.fault(FaultLinkTwice) && !x.Got.None() && x.Got.At != x.Lost.At {
		v.Nlink++
	}
	if x.Got.None() {
		v.Nlink--
	}
	here := !x.Got.None() && x.Got.At == r.cfg.Rank
	switch {
	case v.Nlink == 0:
		r.scopes.unlinked(in, nil)
		r.leaveHome(ent, in)
		v.Backs = nil
		if !in.IsDir() {
			in.Rec.DropRstat()
			r.stats.Forget(in.Ino())
		}
		r.comeHome(ent, in)
		r.moveIn(ent, in, r.cache.StrayDir(in.Ino()))
	case in.IsDir() && here:
		r.leaveHome(ent, in) // it comes home, or changes its name
		v.Backs = nil
		r.comeHome(ent, in)
		r.stats.MarkDirty(in)
		ent.AddHeader(in.Dir()) // so that a replay finds that it owes
	case in.IsDir():
		if in.Dir().FragOf() != nil {
			r.ceded(ent, in, x.Got.Name)
		}
		if in.Primary() == nil {
			r.moveIn(ent, in, r.cache.LinksDir(in.Ino()))
		}
		v.Backs = []record.Backpointer{backOf(&x.Got)}
		r.comeHome(ent, in)
		r.subtrees.Replace(&ent.Update, record.Subtree{Ino: in.Ino(), State: record.Imported, Rank: x.Got.At, Attempt: p.id, Parent: x.Got.Dir, Name: x.Got.Name, Path: joinPath(p.path, x.Got.Name)})
		in.Rec.SetRstat(record.Rstat{}) // the new name counts nothing yet
		r.stats.MarkDirty(in)
		ent.AddDentry(in.Primary())
		ent.AddHeader(in.Dir())
	case in.Primary() == nil && here: // a file that has only changed its name
	default:
		r.shareFile(ent, in, x)
	}
}

// shareFile changes the names of a file that lives in links/, now at the latest.
func (r *Rank) shareFile(ent *entry, in *cache.Inode, x *partInode) {
	v := &in.Rec
	switch {
	case in.Primary() != nil && in.Primary().Dir().Inode().Ino().IsLinksDir():
	case in.Primary() == nil || in.Primary().Dir().Inode().Ino().IsStrayDir():
		r.leaveHome(ent, in)
		r.moveIn(ent, in, r.cache.LinksDir(in.Ino()))
	default:
		r.settleInLinks(ent, in, r.cache.Dentry(r.cache.LinksDir(in.Ino()), cache.StrayName(in.Ino())))
	}
	var first record.Backpointer
	if len(v.Backs) > 0 {
		first = v.Backs[0]
	}
	switch {
	case x.Got.None():
		v.RemoveBack(backOf(&x.Lost))
	case x.Lost.None():
		v.AddBack(backOf(&x.Got))
	default:
		v.ReplaceBack(backOf(&x.Lost), backOf(&x.Got))
	}
	if len(v.Backs) == 0 || v.Backs[0] != first {
		in.Rec.DropRstat() // what it was counted at does not lead to it any more
		r.stats.Forget(in.Ino())
	}
	r.stats.MarkDirty(in)
	ent.AddDentry(in.Primary())
}

// settleInLinks gives a file its home in links/ at its second name; the first becomes a remote one.
func (r *Rank) settleInLinks(ent *entry, in *cache.Inode, links *cache.Dentry) {
	old := in.Primary()
	r.cache.Unbind(old)
	r.cache.Bind(links, record.Primary, in)
	r.stats.Count(links, +1)
	r.cache.Bind(old, record.Remote, in)
	in.Rec.Backs = []record.Backpointer{r.subtrees.Backpointer(old)}
	old.Dir().SubRstat(record.Rstat{RBytes: in.Rec.Size, RFiles: 1}) // its own bytes become its charge
	r.stats.Charge(old, in)
	ent.AddDentry(old)
	ent.AddDentry(links)
}

// leaveHome takes in from where it lives, unless the name has let go of it already.
func (r *Rank) leaveHome(ent *entry, in *cache.Inode) {
	if home := in.Primary(); home != nil {
		r.stats.Count(home, -1)
		r.cache.Unbind(home)
		ent.AddDentry(home)
	}
}

// moveIn gives in a home in a stray or links directory.
func (r *Rank) moveIn(ent *entry, in *cache.Inode, d *cache.Dir) {
	dn := r.cache.Dentry(d, cache.StrayName(in.Ino()))
	r.cache.Bind(dn, record.Primary, in)
	r.stats.Count(dn, +1)
	ent.AddDentry(dn)
}

// comeHome ends the line of a directory of ours whose name was another rank's.
func (r *Rank) comeHome(ent *entry, in *cache.Inode) {
	if t := r.subtrees.Get(in.Ino()); t != nil {
		r.stats.Rejoined(in)
		r.subtrees.Replace(&ent.Update, record.Subtree{Ino: in.Ino()})
	}
}

// nameLeft keeps the line of another rank's directory whose name has gone from here: who asks us for it by
// number is sent on until the index can tell (onExportEnd says when).
func (r *Rank) nameLeft(ent *entry, p *part, n *partName) {
	was := &n.Was
	if !n.changes() || was.Type != record.ModeDir || was.At == r.cfg.Rank || was.Ino == 0 ||
		slices.ContainsFunc(p.names, func(x partName) bool { return x.Now.Ino == was.Ino }) {
		return
	}
	r.subtrees.Replace(&ent.Update, record.Subtree{Ino: was.Ino, State: record.Exported, Rank: was.At, Attempt: p.id, Parent: n.Name.Dir, Name: n.Name.Name, Path: r.pathOfName(n.dn)})
}

// afterPart is what follows the entry at pos that did p.
func (r *Rank) afterPart(p *part) {
	for i := range p.inodes {
		in := p.inodes[i].in
		r.noteStray(in)
		r.indexSoon(in)
	}
	for i := range p.names {
		if t := r.subtrees.Get(p.names[i].Was.Ino); t != nil && t.State == record.Exported && !t.Named && t.Attempt == p.id {
			r.peers.Send(t.Rank, r.log.End(), r.subtrees.Outcome(t))
		}
		if t := r.subtrees.Get(p.names[i].Now.Ino); t != nil && t.State == record.Exported && t.Named && t.Attempt == p.id {
			r.peers.Send(t.Rank, r.log.End(), r.subtrees.Outcome(t)) // its answer says that the index leads there
		}
	}
}

func joinPath(dir, name string) string { return strings.TrimSuffix(dir, "/") + "/" + name }

// pathOfName is where a name is, for people.
func (r *Rank) pathOfName(dn *cache.Dentry) string {
	return joinPath(r.replicas.Ancestors.Path(dn.Parent()), dn.Name())
}
