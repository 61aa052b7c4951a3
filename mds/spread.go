package mds

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/capstan-fs/capstan/mds/internal/ancestry"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/dirfrag"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/placement"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/replica"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/wire"
)

// Ephemeral pins (docs/internals/balancer.md): a directory says how those below it are spread over the ranks.
//
//	ceph.dir.pin.distributed 1      each directory in it goes to the rank that its number's hash chooses
//	ceph.dir.pin.random 0.01        of the new directories below it, at any depth, one in a hundred does
//
// They are kept as xattrs of the directory that nobody is shown. Where a directory belongs follows from its
// number, the setting above and the number of ranks alone, so nothing else needs to be remembered, and the rank that
// has the name sees to it: when the directory is made, when the setting changes or is read, and when the number
// of ranks changes. The hash is a consistent one: with a rank more, one in so many directories moves.

const eDOM errno.Code = 33

const (
	distributedXattr = "ceph.dir.pin.distributed"
	randomXattr      = "ceph.dir.pin.random"
	placedXattr      = "ceph.dir.pin.placed" // on a directory that went by one of these: no balancer moves it on

	hiddenXattrs = record.HiddenXattrs // begins what is kept with xattrs and is none; sorts before all that are
)

// spread is what a rank has to do for them.
type spread struct {
	timer timer.Timer
	rules map[wire.Ino]bool // directories with one that were in the cache
	pins  map[wire.Ino]bool // … that are pinned
	grown bool              // there are more ranks than there were in this life: what was pinned to them may be here
	ranks uint32            // for how many of them all was looked at last; 0: in this life not yet

	placement.Queue
}

const (
	sweepWait = 10e9 // before what could not be moved is tried again
	maxGiven  = 4000 // directories that a rank gives away: the head of each segment of the journal lists them
)

// noteRule remembers a directory that has come into the cache with a rule, and looks after it.
func (r *Rank) noteRule(in *cache.Inode) {
	if len(in.Rec.Xattrs) == 0 || !strings.HasPrefix(in.Rec.Xattrs[0].Key, hiddenXattrs) {
		return
	}
	_, all := in.Rec.Xattr(distributedXattr)
	if _, some := in.Rec.Xattr(randomXattr); !all && !some {
		return
	}
	if r.spread.rules == nil {
		r.spread.rules = map[wire.Ino]bool{}
	}
	r.spread.rules[in.Ino()] = true
	if all {
		r.spread.ScanAt(in.Ino(), r.env.Now)
	}
}

// notePinned remembers a pinned directory. Here it may be because its rank was to stop, or was not there: it goes back when
// there is that rank again, or when it is read after that. What has just come does not: somebody wants to remove it.
func (r *Rank) notePinned(in *cache.Inode) {
	if in.Rec.ExportPin() == 0 {
		return
	}
	if r.spread.pins == nil {
		r.spread.pins = map[wire.Ino]bool{}
	}
	r.spread.pins[in.Ino()] = true
}

// heedPin has a directory go where its pin says: what is above it is looked through, when it has been read.
func (r *Rank) heedPin(in *cache.Inode) {
	if r.spread.grown && r.pinnedAway(in) {
		r.spread.ScanAt(in.Parent().Ino(), r.env.Now)
	}
}

// pinnedAway reports whether a directory of ours is pinned to another rank that there is.
func (r *Rank) pinnedAway(in *cache.Inode) bool {
	to := in.Rec.ExportPin() - 1
	return to >= 0 && r.env.Several() && uint32(to) < r.env.FSMap.MaxRanks && wire.Rank(to) != r.cfg.Rank && in.Primary() != nil && r.subtrees.Get(in.Ino()) == nil && in.Parent() != nil && !in.IsStray()
}

// opSetRule sets ceph.dir.pin.distributed or ceph.dir.pin.random.
var opSetRule = opDesc{
	name: "setrule",
	plan: func(r *Rank, q *request.Request) errno.Code {
		in, e := q.Inode(q.Ino)
		if e != ok {
			return e
		}
		if !in.IsDir() {
			return eNOTDIR
		}
		if _, e := ruleValue(q); e != ok {
			return e
		}
		if r.full() {
			return eNOSPC
		}
		q.In = in
		q.Locks.X(r.replicas.Ancestors.Lock(in))
		q.Locks.X(&in.Lock[cache.LockXattr])
		return q.FetchHeader(in)
	},
	apply: func(r *Rank, q *request.Request) errno.Code {
		in := q.In
		q.DependOn(&in.Stamp)
		val, _ := ruleValue(q)
		if old, _ := in.Rec.Xattr(q.Xname); string(old) == val {
			q.ReplyInode(q.In)
			return ok
		}
		if val == "" {
			in.Rec.Xattrs = record.DropXattr(in.Rec.Xattrs, q.Xname)
		} else {
			in.Rec.Xattrs = record.SetXattr(in.Rec.Xattrs, q.Xname, []byte(val))
		}
		ent := r.updates.Begin()
		ent.AddInode(in)
		q.Commit(ent, in.Ino())
		r.noteRule(in)
		if q.Xname == distributedXattr {
			r.spread.ScanAt(in.Ino(), r.env.Now) // also what went by it and is to come back
		}
		return r.ops.ReplyAttrs(q)
	},
}

// ruleValue is what is kept of the value that q sets; empty: nothing.
func ruleValue(q *request.Request) (string, errno.Code) {
	if q.Op == wire.OpRmxattr {
		return "", ok
	}
	x, err := strconv.ParseFloat(string(q.Xval), 64)
	switch {
	case err != nil:
		return "", eINVAL
	case !(x >= 0 && x <= 1):
		return "", eDOM
	case q.Xname == distributedXattr && x != 0 && x != 1:
		return "", eINVAL
	case x == 0:
		return "", ok
	}
	return strconv.FormatFloat(x, 'g', -1, 64), ok
}

// appendRule shows what is set, for getfattr.
func appendRule(in *cache.Inode, b []byte, name string) []byte {
	if v, there := in.Rec.Xattr(name); there {
		return append(b, v...)
	}
	return append(b, '0')
}

// ruleFor is the rank that a rule above wants directory ino of up to be at; why is empty when there is none. The
// nearest word counts, a pin's included. Not known: another rank has a directory above, and we have not heard yet what that says.
func (r *Rank) ruleFor(up *cache.Inode, ino wire.Ino) (to wire.Rank, why string, known bool) {
	if !r.rulesAnywhere() {
		return wire.NoRank, "", true
	}
	x, placed := replica.LocalDir(up), false
	if x.Xattr(distributedXattr) != nil {
		return placement.RankFor(ino, r.env.FSMap.MaxRanks), fmt.Sprintf("%s of %s places it", distributedXattr, r.replicas.Ancestors.Path(up)), true
	}
	for n := 0; !placed && n < ancestry.MaxSegments; n++ {
		if p := x.Xattr(randomXattr); p != nil {
			if !placement.Drawn(ino, p) {
				break
			}
			return placement.RankFor(ino, r.env.FSMap.MaxRanks), fmt.Sprintf("%s of %s places it", randomXattr, r.replicas.Ancestors.DirPath(x)), true
		}
		if x.Pinned() {
			break
		}
		if x, known = r.replicas.Ancestors.Parent(x); !known || x.Ino() == 0 {
			return wire.NoRank, "", known
		}
		placed = x.Xattr(distributedXattr) != nil // what lies in x is where it is, with all below, by a closer word than what is further up
	}
	return wire.NoRank, "", true
}

// rulesAnywhere reports whether there may be any rule for directories that are made here.
func (r *Rank) rulesAnywhere() bool {
	return r.env.Several() && (len(r.spread.rules) > 0 || r.replicas.Ancestors.MayHaveRules())
}

// placeNew looks where a new directory belongs.
func (r *Rank) placeNew(dn *cache.Dentry) {
	if !r.rulesAnywhere() {
		return
	}
	to, why, known := r.ruleFor(dn.Parent(), dn.Ino())
	switch p := (placement.Dentry{Parent: dn.Parent().Ino(), Name: dn.Name()}); {
	case !known:
		r.spread.Defer(p)
	case why != "" && to != r.cfg.Rank:
		r.spread.Add(p)
	}
}

// placeMoved does so with one that was renamed; random rules are about new ones only.
func (r *Rank) placeMoved(dn *cache.Dentry) {
	if !r.rulesAnywhere() || dn.Type() != record.ModeDir {
		return
	}
	if _, all := dn.Parent().Rec.Xattr(distributedXattr); all {
		r.placeNew(dn)
	}
}

// tendSpread moves one directory after the other to where it belongs.
func (r *Rank) tendSpread() {
	s := &r.spread
	if r.env.State != stateActive || r.env.Retiring() || r.env.FSMap == nil {
		return
	}
	if s.ranks == 0 {
		for _, ino := range r.cache.SortedInos() { // what the replay brought
			r.noteRule(r.cache.Inode(ino))
			r.notePinned(r.cache.Inode(ino))
		}
	}
	if !r.env.Several() {
		s.ranks = 1
		return
	}
	if s.ranks != r.env.FSMap.MaxRanks {
		r.sweepAll()
	}
	if s.Run(r.env.Now, r.placeOne, r.sweepDir) {
		r.settle()
	}
}

// sweepAll looks after all that rules are about, when there is another number of ranks, or a new life of this one:
// what is in directories with a rule, and wherever something is that went to another rank.
func (r *Rank) sweepAll() {
	s := &r.spread
	s.grown = s.grown || s.ranks != 0 && r.env.FSMap.MaxRanks > s.ranks
	for _, ino := range slices.Sorted(maps.Keys(s.pins)) {
		if in := r.cache.Inode(ino); in == nil || in.Rec.ExportPin() == 0 {
			delete(s.pins, ino)
		} else {
			r.heedPin(in)
		}
	}
	s.ranks = r.env.FSMap.MaxRanks
	s.Skip() // what another rank was asked for may have had to do with ranks that are no more
	var rules []wire.Ino
	for ino := range s.rules {
		rules = append(rules, ino)
	}
	slices.Sort(rules)
	for _, ino := range rules {
		r.spread.ScanAt(ino, r.env.Now)
	}
	for _, m := range r.subtrees.Sorted() {
		if m.State == record.Exported && m.Named {
			r.spread.ScanAt(m.Parent, r.env.Now)
		}
	}
}

// spreadDeadline is when tendSpread must look again.
func (r *Rank) spreadDeadline() int64 {
	if r.env.State != stateActive || !r.env.Several() || r.env.Retiring() {
		return 0
	}
	return r.spread.Deadline(r.env.Now)
}

// sweepDir finds the directories in one, or with a random rule at any depth, that are not where they belong.
func (r *Rank) sweepDir(ino wire.Ino) {
	s := &r.spread
	r.locator.Open(ino, func(up *cache.Inode) {
		if up == nil || !up.IsDir() || up.Purging {
			delete(s.rules, ino)
			s.Skip()
			return
		}
		up.Pin()
		r.cache.WhenComplete(r.cache.DirOf(up), func() { r.sweepNames(up, 0) })
	})
}

// sweepNames does so for the names that the directory stores itself (part 0), then for one fragment after the other.
func (r *Rank) sweepNames(up *cache.Inode, part int) {
	s, d := &r.spread, up.Dir()
	for ; part <= len(d.Frags()); part++ {
		at := d
		if part > 0 {
			var wait dirfrag.Wait
			if at, wait = r.frags.FragDir(d, d.Frags()[part-1]); wait != nil {
				wait(func() { r.sweepNames(up, part) })
				return
			}
			if at == nil {
				continue // its rank looks after it
			}
		}
		at.Ascend(func(dn *cache.Dentry) bool {
			if dn.Type() == record.ModeDir && !dn.IsFrag() && r.misplaced(dn) {
				s.Add(placement.Dentry{Parent: up.Ino(), Name: dn.Name()})
			}
			return true
		})
	}
	r.cache.Unpin(up)
	s.End(up.Ino())
}

// misplaced reports whether a directory should be moved for a rule, or for one that there is not any more. What is
// here for no rule stays; of those that are elsewhere a random rule is asked for none, since the balancer
// may have moved them.
func (r *Rank) misplaced(dn *cache.Dentry) bool {
	to, why, known := r.ruleFor(dn.Parent(), dn.Ino())
	m := r.subtrees.Get(dn.Ino())
	switch {
	case dn.Inode() != nil && dn.Inode().Rec.ExportPin() != 0:
		return r.pinnedAway(dn.Inode())
	case !known:
		r.spread.ScanAt(dn.Parent().Ino(), r.env.Now+sweepWait)
		return false
	case dn.IsForeignDir() && (m == nil || m.State != record.Exported):
		return false
	case dn.IsForeignDir() && why == "":
		return true // its rank knows whether it went by a rule
	case dn.IsForeignDir():
		return m.Rank != to
	}
	_, all := dn.Parent().Rec.Xattr(distributedXattr)
	return all && to != r.cfg.Rank
}

// placeOne hands one directory over, or asks the rank that has it to.
func (r *Rank) placeOne(p placement.Dentry) {
	s := &r.spread
	up := r.cache.Inode(p.Parent)
	if up == nil {
		return // it left the cache, or us: it is looked at when it is read again
	}
	dn, _ := up.CachedName(p.Name)
	if dn == nil || dn.IsNull() || dn.Type() != record.ModeDir {
		return
	}
	to, why, known := r.ruleFor(up, dn.Ino())
	if dn.Inode() != nil && dn.Inode().Rec.ExportPin() != 0 {
		if !r.pinnedAway(dn.Inode()) {
			return
		}
		to, why = wire.Rank(dn.Inode().Rec.ExportPin()-1), "it is pinned to that rank"
	}
	if why == "" {
		if !known {
			r.spread.Defer(p)
			return
		}
		to, why = r.cfg.Rank, "no ephemeral pin places it any more"
	}
	if dn.IsForeignDir() {
		switch m := r.subtrees.Get(dn.Ino()); {
		case m == nil || m.State != record.Exported || m.Rank == to:
		case r.env.FSMap.Ranks[m.Rank].State != stateActive: // it would not listen, and others need not wait for it
			r.spread.ScanAt(p.Parent, r.env.Now+sweepWait)
		default:
			s.Begin(dn.Ino(), r.env.Now)
			s.Requested(p, m.Rank)
			r.peers.Send(m.Rank, 0, &wire.MoveDir{Ino: dn.Ino(), To: to, Why: why, Rule: true})
		}
		return
	}
	if to == r.cfg.Rank {
		return
	}
	if r.subtrees.Len() >= maxGiven {
		r.logf(LogWarn, "%s/%s stays: %d directories are at other ranks already, which is all that ephemeral pins may give away", r.replicas.Ancestors.Path(up), p.Name, r.subtrees.Len())
		return
	}
	s.Begin(dn.Ino(), r.env.Now)
	if dn.Inode() == nil {
		r.cache.LoadInode(dn, func() { r.placeHome(up.Ino(), dn, to, why) })
		return
	}
	r.placeHome(up.Ino(), dn, to, why)
}

// placeHome hands over a directory of ours; a pin of its own goes first.
func (r *Rank) placeHome(up wire.Ino, dn *cache.Dentry, to wire.Rank, why string) {
	in := dn.Inode()
	if in == nil || in.Dropped() || in.Rec.ExportPin() != 0 && wire.Rank(in.Rec.ExportPin()-1) != to {
		r.spread.Skip()
		return
	}
	if !r.env.InService(to) { // nobody has taken that rank yet
		r.spread.Skip()
		r.spread.ScanAt(up, r.env.Now+sweepWait)
		return
	}
	if in.Rec.ExportPin() == 0 {
		r.markPlaced(in, true)
	}
	r.handOver(in.Ino(), to, why, func(e errno.Code) { r.placed(in.Ino(), up, e) })
}

// placed goes on with the next one; what could not go now is tried again.
func (r *Rank) placed(ino, up wire.Ino, e errno.Code) {
	r.spread.End(ino)
	if (e == eBUSY || e == eAGAIN || e == eTIMEDOUT) && up != 0 {
		r.spread.ScanAt(up, r.env.Now+sweepWait)
	}
}

// markPlaced notes on a directory that it is where it is because of a rule.
func (r *Rank) markPlaced(in *cache.Inode, yes bool) {
	if _, is := in.Rec.Xattr(placedXattr); is == yes {
		return
	}
	if yes {
		in.Rec.Xattrs = record.SetXattr(in.Rec.Xattrs, placedXattr, []byte("1"))
	} else {
		in.Rec.Xattrs = record.DropXattr(in.Rec.Xattrs, placedXattr)
	}
	r.updates.SubmitInode(in)
}

// ruled says why a directory is where ephemeral pins want it; empty: they do not care.
func (r *Rank) ruled(in *cache.Inode) string {
	if m := r.subtrees.Get(in.Ino()); m != nil {
		if _, placed := in.Rec.Xattr(placedXattr); placed {
			return "an ephemeral pin placed it there"
		}
		return ""
	}
	if up := in.Parent(); up != nil && !up.IsSystem() {
		_, why, _ := r.ruleFor(up, in.Ino())
		return why
	}
	return ""
}
