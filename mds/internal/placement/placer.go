package placement

import (
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/mdlog"
	"github.com/capstan-fs/capstan/mds/internal/migrate"
	"github.com/capstan-fs/capstan/mds/internal/output"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/replica"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/mds/internal/update"
	"github.com/capstan-fs/capstan/wire"
)

const retryNs = 10e9

// Deps are the components below a Placer.
type Deps struct {
	*subtree.Locator
	Log       *mdlog.Log
	Peers     *output.Peers
	Updates   *update.Journal
	Ancestors *replica.Ancestors
	Migrator  migrate.Starter
}

// Placer moves directories to the ranks that their pins choose. The rank with the dentry does so when
// a directory is created or renamed, a pin is changed or read, or the number of ranks changes.
type Placer struct {
	Deps
	Queue
	timer     timer.Timer
	ephemeral map[wire.Ino]bool // directories that were seen with an ephemeral pin
	pinned    map[wire.Ino]bool // or with an export pin
	ranks     uint32            // at the last full scan; 0: there was none
	displaced bool              // pinned directories may be here because their rank was missing
}

// New returns a Placer that knows no pins.
func New(deps Deps) *Placer {
	return &Placer{Deps: deps, ephemeral: map[wire.Ino]bool{}, pinned: map[wire.Ino]bool{}}
}

// NoteXattrs takes an inode whose xattrs are new to the cache.
func (p *Placer) NoteXattrs(in *cache.Inode) {
	if len(in.Rec.Xattrs) > 0 && (has(in, DistributedXattr) || has(in, RandomXattr)) {
		p.ephemeral[in.Ino()] = true
		if has(in, DistributedXattr) {
			p.ScanAt(in.Ino(), p.Env.Now)
		}
	}
}

func (p *Placer) notePin(in *cache.Inode) {
	if pinOf(in) != wire.NoRank {
		p.pinned[in.Ino()] = true
	}
}

// Loaded sends a directory that was read to the rank of its export pin, if that has come back.
func (p *Placer) Loaded(in *cache.Inode) {
	p.notePin(in)
	if p.displaced && p.pinnedElsewhere(in) {
		p.ScanAt(in.Parent().Ino(), p.Env.Now)
	}
}

// Imported takes a directory from another rank. It stays, as it may have come to be removed.
func (p *Placer) Imported(in *cache.Inode, isRoot bool) {
	p.notePin(in)
	p.displaced = p.displaced || isRoot
}

// Created places a new directory.
func (p *Placer) Created(dn *cache.Dentry) {
	d := Dentry{dn.Parent().Ino(), dn.Name()}
	if to, why, known := p.Target(dn.Parent(), dn.Ino()); !known {
		p.Defer(d)
	} else if why != "" && to != p.Env.Rank {
		p.Add(d)
	}
}

// Renamed places a directory under its new parent. Random pins apply only to new ones.
func (p *Placer) Renamed(dn *cache.Dentry) {
	if dn.Type() == record.ModeDir && has(dn.Parent(), DistributedXattr) {
		p.Created(dn)
	}
}

// Run starts the next move or scan at an active rank. It reports whether requests may be ready.
func (p *Placer) Run() bool {
	if p.Env.FSMap == nil || p.Env.Retiring() {
		return false
	}
	if p.ranks == 0 {
		mayBePinned := func(in *cache.Inode) bool { return len(in.Rec.Xattrs) > 0 || in.Rec.ExportPin() != 0 }
		for _, in := range p.Cache.Dirs(mayBePinned) { // from the journal
			p.NoteXattrs(in)
			p.notePin(in)
		}
	}
	if !p.Env.Several() {
		p.ranks = 1
		return false
	}
	if p.ranks != p.Env.FSMap.MaxRanks {
		p.scanAll()
	}
	return p.Queue.Run(p.Env.Now, p.place, p.scan)
}

// ArmTimer sets the deadline at the end of a step.
func (p *Placer) ArmTimer() {
	if p.Env.Several() && p.Env.Active() && !p.Env.Retiring() {
		p.Env.Timers.Set(&p.timer, p.Deadline(p.Env.Now))
	} else {
		p.Env.Timers.Stop(&p.timer)
	}
}

func (p *Placer) scanAll() {
	p.displaced = p.displaced || p.ranks != 0 && p.Env.FSMap.MaxRanks > p.ranks
	p.ranks = p.Env.FSMap.MaxRanks
	for _, ino := range slices.Sorted(maps.Keys(p.pinned)) {
		delete(p.pinned, ino)
		if p.Cache.Inode(ino) != nil {
			p.Loaded(p.Cache.Inode(ino))
		}
	}
	p.Skip() // the current move may involve a rank that is gone
	for _, ino := range slices.Sorted(maps.Keys(p.ephemeral)) {
		p.ScanAt(ino, p.Env.Now)
	}
	for _, row := range p.Subtrees.Sorted() {
		if row.Is(record.Exported) && row.Named {
			p.ScanAt(row.Parent, p.Env.Now)
		}
	}
}

// scan queues the misplaced children of a directory.
func (p *Placer) scan(ino wire.Ino) {
	p.Open(ino, func(dir *cache.Inode) {
		if dir == nil || !dir.IsDir() || dir.Purging {
			delete(p.ephemeral, ino)
			p.Skip()
			return
		}
		dir.Pin()
		p.Cache.WhenComplete(p.Cache.DirOf(dir), func() {
			p.scanDirfrag(dir.Dir())
			p.scanFrags(dir.Dir(), 0)
		})
	})
}

func (p *Placer) scanFrags(d *cache.Dir, i int) {
	for ; i < len(d.Frags()); i++ {
		if frag, wait := p.Frags.FragDir(d, d.Frags()[i]); wait != nil {
			wait(func() { p.scanFrags(d, i) })
			return
		} else if frag != nil { // else its own rank scans it
			p.scanDirfrag(frag)
		}
	}
	p.Cache.Unpin(d.Inode())
	p.End(d.Inode().Ino())
}

func (p *Placer) scanDirfrag(d *cache.Dir) {
	for dn := range d.Ascend {
		if dn.Type() == record.ModeDir && !dn.IsFrag() && p.misplaced(dn) {
			p.Add(Dentry{dn.Parent().Ino(), dn.Name()})
		}
	}
}

// misplaced reports whether a directory may have to move because of a pin, or its removal. Only its
// own rank knows whether a pin or the balancer has exported it.
func (p *Placer) misplaced(dn *cache.Dentry) bool {
	to, _, known := p.Target(dn.Parent(), dn.Ino())
	switch row := p.Subtrees.Get(dn.Ino()); {
	case dn.Inode() != nil && pinOf(dn.Inode()) != wire.NoRank:
		return p.pinnedElsewhere(dn.Inode())
	case !known:
		p.scanLater(dn.Parent().Ino())
		return false
	case dn.IsForeignDir():
		return row.Is(record.Exported) && row.Rank != to
	}
	return has(dn.Parent(), DistributedXattr) && to != p.Env.Rank
}

func (p *Placer) scanLater(dir wire.Ino) { p.ScanAt(dir, p.Env.Now+retryNs) }

// place exports a directory, or asks its rank to.
func (p *Placer) place(d Dentry) {
	parent := p.Cache.Inode(d.Parent)
	if parent == nil {
		return // it is scanned when it is read again
	}
	dn, cached := parent.CachedName(d.Name)
	if !cached && parent.IsDir() && !parent.IsStub() && !parent.IsStray() {
		if _, wait := p.Frags.DirFor(p.Cache.DirOf(parent), d.Name); wait != nil { // evicted since the scan
			p.Begin(d.Parent, p.Env.Now)
			wait(func() {
				p.End(d.Parent)
				p.Resume(d)
			})
			return
		}
	}
	if dn == nil || dn.Type() != record.ModeDir {
		return
	}
	to, why, known := p.Target(parent, dn.Ino())
	switch in := dn.Inode(); {
	case in != nil && p.pinnedElsewhere(in):
		to, why = pinOf(in), "it is pinned to that rank"
	case in != nil && pinOf(in) != wire.NoRank:
		return
	case !known:
		p.Defer(d)
		return
	case why == "":
		to, why = p.Env.Rank, "no ephemeral pin places it any more"
	}
	mv, row := migrate.Move{Ino: dn.Ino(), To: to, Why: why}, p.Subtrees.Get(dn.Ino())
	switch foreign := dn.IsForeignDir(); {
	case foreign && (!row.Is(record.Exported) || row.Rank == to), !foreign && to == p.Env.Rank:
	case foreign && !p.Env.PeerActive(row.Rank): // the queue does not wait for a failover
		p.scanLater(d.Parent)
	case foreign:
		p.Begin(mv.Ino, p.Env.Now)
		p.Requested(d, row.Rank)
		p.Peers.Send(row.Rank, 0, &wire.MoveDir{Ino: mv.Ino, To: to, Why: why, Rule: true})
	case p.Subtrees.Len() >= subtree.MaxRows:
		p.Env.Warnf("%s/%s stays: %d directories are at other ranks already, which is all that ephemeral pins "+
			"may give away", p.Ancestors.Path(parent), d.Name, p.Subtrees.Len())
	default:
		p.Begin(mv.Ino, p.Env.Now)
		p.Cache.OpenIn(dn.Dir(), mv.Ino, d.Name, func() { p.export(d.Parent, p.Cache.Inode(mv.Ino), mv) })
	}
}

func (p *Placer) export(parent wire.Ino, in *cache.Inode, mv migrate.Move) {
	done := func(e errno.Code) {
		p.End(mv.Ino)
		if e == errno.EBUSY || e == errno.EAGAIN || e == errno.ETIMEDOUT {
			p.scanLater(parent)
		}
	}
	switch {
	case in == nil || in.Primary() == nil || pinOf(in) != wire.NoRank && pinOf(in) != mv.To:
		done(errno.ESTALE)
	case pinOf(in) == wire.NoRank && isOverridden(in):
		done(errno.OK)
	case !p.Env.InService(mv.To): // no daemon has taken that rank yet
		done(errno.EAGAIN)
	case pinOf(in) == wire.NoRank:
		p.MarkPlaced(in, true)
		fallthrough
	default:
		p.Migrator.Start(mv, done)
	}
}

// Handle takes a message about a pin at an active rank, or returns false.
func (p *Placer) Handle(from wire.Rank, msg wire.Message) bool {
	if ended, ok := msg.(*wire.MoveEnded); ok && ended.Ino == p.Current() {
		p.Skip()
		return true
	}
	m, ok := msg.(*wire.MoveDir)
	if !ok || !m.Rule {
		return false
	}
	answer := func(e errno.Code) { p.Peers.Send(from, p.Log.End(), &wire.MoveEnded{Ino: m.Ino, Errno: uint32(e)}) }
	p.Open(m.Ino, func(in *cache.Inode) {
		switch row := p.Subtrees.Get(m.Ino); {
		case in == nil:
			answer(errno.ESTALE)
		case pinOf(in) != wire.NoRank || row == nil || row.Rank != from || isOverridden(in) || !has(in, placedXattr) && m.To == from:
			answer(errno.EINVAL) // an export pin or the balancer has brought it here
		default:
			p.MarkPlaced(in, m.To != from)
			p.Migrator.Start(migrate.Move{Ino: m.Ino, To: m.To, Why: m.Why}, answer)
		}
	})
	return true
}
