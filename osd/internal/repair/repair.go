// Package repair replaces damaged blocks, keys and objects of one PG with those of other replicas.
//
//	the primary's copy:  primary ── ObjFetch ──▶ any OSD ── ObjFetched ──▶ primary
//	a member's copy:     member ── ObjBad ──▶ primary ── ObjMend ──▶ member
//
// A block or key is repaired from a copy of any version, if their histories prove that it is the same
// (R11). Operations on an object wait while the primary repairs it. If no OSD has what a committed
// version lacks, the object is unfound: reads and partial writes of that fail with EIO until a later
// attempt succeeds.
package repair

import (
	"cmp"
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/osd/internal/acting"
	"github.com/capstan-fs/capstan/osd/internal/env"
	"github.com/capstan-fs/capstan/osd/internal/object"
	"github.com/capstan-fs/capstan/osd/internal/pglog"
	"github.com/capstan-fs/capstan/osd/internal/sched"
	"github.com/capstan-fs/capstan/wire"
)

const (
	// retryUnfoundNs is the time between attempts to repair an unfound object.
	retryUnfoundNs = 10e9
	maxNamed       = 16   // objects that Broken names
	maxUndecided   = 1000 // objects that are remembered as undecided
	maxReported    = 1000 // objects that a member remembers having reported
)

// Objects reads the local copies.
type Objects interface {
	Stat(name string) (object.Stat, bool)
	LoadOne(class sched.Class, w object.Want, then func(*object.Loaded))
	FindDamage(name string, then func(wire.Pieces))
	Patch(c *wire.ObjCopy) (object.Change, bool)
	Proven(pieces *wire.ObjCopy) *wire.ObjCopy
	Sources(layer string) []object.Want
	FromSource(layer string, pieces *wire.ObjCopy) *wire.ObjCopy
}

// Shards knows the damage of the objects' shards, which the list of damaged objects carries too.
type Shards interface {
	Recheck(name string)
	Suspects(name string) bool
	Unrepaired() []string
}

// Deps is what a Repairer uses.
type Deps struct {
	Set       *acting.Set
	Log       *pglog.Log
	Objects   Objects
	Shards    Shards
	TakeSpace func(n uint64) bool
	Busy      func(name string) bool // the object has uncommitted entries
	Retry     func()                 // runs the operations that wait
}

// Repairer repairs the objects of one PG.
type Repairer struct {
	Deps
	env *env.Env

	// A seeded bug replaces these.
	mendOutdated func(*wire.ObjMend) bool
	copyFits     func(bad bool, c *wire.ObjCopy, local object.Stat) bool

	// On the primary.
	repairs   map[string]*attempt
	unfound   map[string]int64 // when the last attempt failed
	postponed map[string]bool  // nobody had its uncommitted version; members may still receive it
	undecided map[string]bool  // the last scrub found no majority
	repaired  uint64
	searched  map[string]wire.Pieces // by unfound object: what the last attempt has asked for
	answered  map[question]bool      // in this interval

	list damageList

	reported map[string]int64 // on a member: when it last sent ObjBad
}

// attempt is the repair of one of the primary's objects.
type attempt struct {
	asked    []wire.OSDID // peers, one at a time; the last one owes an answer
	answered []wire.OSDID
	askedAll bool // then all other OSDs, since a former member may have a good copy
	askedAt  int64
	lacks    wire.Pieces // none: the whole object
	scans    int         // reads of the local copy that are in progress
	// uncommitted says that the object's version was so at the start.
	uncommitted bool
}

// New returns the repairer of a PG.
func New(e *env.Env, d Deps) *Repairer {
	r := &Repairer{Deps: d, env: e, repairs: map[string]*attempt{}, unfound: map[string]int64{},
		postponed: map[string]bool{}, undecided: map[string]bool{}, reported: map[string]int64{},
		searched: map[string]wire.Pieces{}, answered: map[question]bool{}}
	r.mendOutdated, r.copyFits = r.mayBeWrittenSince, isGoodCopy
	return r
}

// isGoodCopy reports whether a replica's copy may replace the local object.
func isGoodCopy(bad bool, c *wire.ObjCopy, local object.Stat) bool {
	return !bad && !c.Absent && c.Version == local.Version
}

// NewInterval is called after the set has adopted one.
func (r *Repairer) NewInterval() {
	r.SearchAgain()
	r.answered = map[question]bool{}
	if r.Set.Primary != r.env.ID {
		clear(r.unfound)
		clear(r.undecided)
	}
	clear(r.searched)
	clear(r.repairs)
	clear(r.postponed)
	clear(r.reported)
	r.list.newInterval()
}

// SearchAgain ends the pause of all unfound objects, because a new peer may have them.
func (r *Repairer) SearchAgain() {
	for name := range r.unfound {
		r.unfound[name] = r.env.Now - retryUnfoundNs
	}
}

// Repair asks the next OSD for a good copy of the primary's object. It returns false if the object
// is unfound, or if no further attempt is useful before it has committed.
func (r *Repairer) Repair(name string) bool {
	e := r.env
	if at, ok := r.unfound[name]; ok && e.Now-at < retryUnfoundNs {
		return false
	}
	if r.postponed[name] && r.Busy(name) {
		return false
	}
	delete(r.postponed, name)
	a := r.repairs[name]
	if a != nil {
		if a.scans > 0 || e.Now-a.askedAt < 4*e.ResendNs {
			return true
		}
		return r.ask(name, a)
	}
	a = &attempt{uncommitted: r.Busy(name)}
	r.repairs[name] = a
	e.Stats.Damaged++
	r.scan(name, a, func(lacks wire.Pieces) {
		a.lacks = lacks
		r.ask(name, a)
	})
	return true
}

// scan finds out what the local copy lacks. Of overlapping scans, only the last to end counts.
func (r *Repairer) scan(name string, a *attempt, then func(lacks wire.Pieces)) {
	a.scans++
	r.Objects.FindDamage(name, func(lacks wire.Pieces) {
		if a.scans--; a.scans == 0 && r.repairs[name] == a {
			then(lacks)
			r.Retry()
		}
	})
}

// ask asks the next peer, or after the last one all other OSDs. After that it gives up.
func (r *Repairer) ask(name string, a *attempt) bool {
	e := r.env
	a.askedAt = e.Now
	send := func(id wire.OSDID) {
		e.Out.Send(id, &wire.ObjFetch{PG: r.Set.PG, Interval: r.Set.Interval, Name: name, Lacks: a.lacks})
		for _, source := range r.Objects.Sources(name) {
			r.askSource(id, name, source)
		}
	}
	for _, q := range r.Set.Peers {
		if !slices.Contains(a.asked, q.ID) {
			a.asked = append(a.asked, q.ID)
			send(q.ID)
			return true
		}
	}
	if a.askedAll && a.uncommitted {
		delete(r.repairs, name)
		r.postponed[name] = true
		return r.Repair(name)
	}
	// A peer that follows the log would apply a write that discards its good copy, so it must answer.
	owes := func(q *acting.Peer) bool {
		return q.Confirmed && e.Map.IsUp(q.Member) && !slices.Contains(a.answered, q.ID)
	}
	if i := slices.IndexFunc(r.Set.Peers, owes); a.askedAll && i >= 0 {
		id := r.Set.Peers[i].ID
		a.asked = append(slices.DeleteFunc(a.asked, func(x wire.OSDID) bool { return x == id }), id)
		send(id)
		return true
	}
	if a.askedAll {
		r.GiveUp(name)
		return false
	}
	a.askedAll = true
	for _, id := range e.Map.OSDIDs() {
		if id != e.ID && e.Map.OSDs[id].Up && !slices.Contains(a.asked, id) {
			send(id)
		}
	}
	return true
}

// RepairAgain is Repair without the pause that follows a failure.
func (r *Repairer) RepairAgain(name string) {
	if r.Unfound(name) {
		r.unfound[name] = r.env.Now - retryUnfoundNs
	}
	r.Repair(name)
}

// RepairFound is Repair for an object of which a member is known to have a good copy.
func (r *Repairer) RepairFound(name string) {
	delete(r.unfound, name)
	r.Repair(name)
}

// GiveUp marks an object as unfound.
func (r *Repairer) GiveUp(name string) {
	if a := r.repairs[name]; a != nil {
		r.searched[name] = a.lacks
	}
	delete(r.repairs, name)
	r.unfound[name] = r.env.Now
}

// Replaced forgets the damage of an object that was removed or written whole. A search that is still
// running ends too, or its failure would mark the new content as unfound.
func (r *Repairer) Replaced(name string) {
	delete(r.repairs, name)
	delete(r.unfound, name)
	delete(r.searched, name)
	delete(r.postponed, name)
	delete(r.undecided, name)
}

// Unfound reports whether the last attempt to repair an object has failed.
func (r *Repairer) Unfound(name string) bool {
	_, failed := r.unfound[name]
	return failed
}

// Searched reports whether that attempt has asked all peers for some pieces.
func (r *Repairer) Searched(name string, pieces wire.Pieces) bool {
	return object.Covers(r.searched[name], pieces)
}

// Undecided reports whether the last scrub found that an object's copies have no majority.
func (r *Repairer) Undecided(name string) bool { return r.undecided[name] }

// MarkUndecided records that the copies of an object differ without a majority.
func (r *Repairer) MarkUndecided(name string) {
	if len(r.undecided) < maxUndecided {
		r.undecided[name] = true
	}
}

// ClearUndecided forgets them all, at the start of a scrub.
func (r *Repairer) ClearUndecided() { clear(r.undecided) }

// Repairing reports whether the primary's copy of an object is being repaired.
func (r *Repairer) Repairing(name string) bool { return r.repairs[name] != nil }

// DelaysWrites reports whether a write now could outdate the copy that would repair an object.
// The repeated searches for an unfound one delay nothing.
func (r *Repairer) DelaysWrites(name string) bool { return r.Repairing(name) && !r.Unfound(name) }

// Asked returns the peer that owes a copy of an object.
func (r *Repairer) Asked(name string) (wire.OSDID, bool) {
	if a := r.repairs[name]; a != nil && len(a.asked) > 0 {
		return a.asked[len(a.asked)-1], true
	}
	return wire.NoOSD, false
}

// Counts returns the number of repairs in progress, and of those that have succeeded.
func (r *Repairer) Counts() (running int, done uint64) { return len(r.repairs), r.repaired }

// Broken counts the unfound and undecided objects, and names the first few.
func (r *Repairer) Broken() (int, []string) {
	names := slices.AppendSeq(slices.Collect(maps.Keys(r.unfound)), maps.Keys(r.undecided))
	slices.Sort(names)
	names = slices.Compact(names)
	return len(names), names[:min(len(names), maxNamed)]
}

// Tick asks another OSD where one does not answer, and tries unfound objects again.
func (r *Repairer) Tick() {
	r.checkListed()
	r.shareList()
	if len(r.repairs)+len(r.unfound)+len(r.postponed) == 0 {
		return
	}
	names := slices.AppendSeq(slices.Collect(maps.Keys(r.repairs)), maps.Keys(r.postponed))
	for name, at := range r.unfound {
		if !r.Repairing(name) && r.env.Now-at >= retryUnfoundNs && !r.Busy(name) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	for _, name := range names {
		r.Repair(name)
	}
	r.Retry()
}

// OnFetch sends the primary what this OSD has of an object.
func (r *Repairer) OnFetch(from wire.OSDID, m *wire.ObjFetch) {
	name := cmp.Or(m.Source, m.Name)
	r.Objects.LoadOne(sched.Urgent, object.Want{Name: name, Pieces: m.Lacks}, func(c *object.Loaded) {
		reply := &wire.ObjFetched{PG: r.Set.PG, Interval: r.Set.Interval, Patch: c.Patch, Object: c.ObjCopy, For: m.Name,
			Earlier: c.Earlier}
		if reply.Bad = !c.Sound() || reply.Patch && !object.HasPieces(&c.ObjCopy); reply.Bad {
			reply.Object = wire.ObjCopy{Name: name}
		}
		r.env.Out.Send(from, reply, reply.Object.Data)
	})
}

// OnFetched installs a copy of the version that the primary's object has, or pieces that fit it.
func (r *Repairer) OnFetched(from wire.OSDID, m *wire.ObjFetched, data []byte) {
	c := &m.Object
	if uint64(len(data)) != c.DataLen() {
		return
	}
	c.Data = data
	earlier := earlierCopies(m)
	if m.For == "" {
		r.onOlderOSD(from, c.Name)
	} else if m.For != c.Name {
		r.onSource(from, m.For, c, earlier)
		return
	}
	a := r.repairs[c.Name]
	if a == nil {
		return
	}
	if !slices.Contains(a.answered, from) {
		a.answered = append(a.answered, from)
	}
	switch st, ok := r.Objects.Stat(c.Name); {
	case !ok || r.Busy(c.Name) && !a.uncommitted:
		delete(r.repairs, c.Name) // removed or being written; waiting operations start over
	case m.Patch:
		r.patchOwn(c, earlier, a)
	case !r.copyFits(m.Bad, c, st):
		r.patchOwn(object.PiecesOf(c, a.lacks), nil, a)
	case !r.TakeSpace(object.CopyGrowth(c)):
		r.GiveUp(c.Name)
	default:
		r.succeed(c.Name)
		r.Log.SubmitChange(object.Install(c))
	}
	r.Retry()
}

// earlierCopies returns the well-formed ones of an answer's pieces of earlier versions.
func earlierCopies(m *wire.ObjFetched) (copies []*wire.ObjCopy) {
	for _, e := range m.Earlier {
		if e.Object.Name == m.Object.Name && uint64(len(e.Data)) == e.Object.DataLen() {
			e.Object.Data = e.Data
			copies = append(copies, &e.Object)
		}
	}
	return copies
}

// patchOwn installs those pieces that fit the primary's object, and continues the attempt.
func (r *Repairer) patchOwn(pieces *wire.ObjCopy, earlier []*wire.ObjCopy, a *attempt) {
	name := pieces.Name
	patched := r.patch(pieces)
	for _, c := range earlier {
		patched = r.patch(r.Objects.Proven(c)) || patched
	}
	if patched {
		r.scan(name, a, func(lacks wire.Pieces) { r.patched(name, a, lacks) })
	} else {
		r.askNext(name, a)
	}
}

// patched continues an attempt, given what the object still lacks after a patch.
func (r *Repairer) patched(name string, a *attempt, lacks wire.Pieces) {
	if lacks.None() {
		r.succeed(name)
		return
	}
	progress := !slices.Equal(lacks.Parts, a.lacks.Parts) || !slices.Equal(lacks.Keys, a.lacks.Keys)
	if !object.Covers(a.lacks, lacks) { // more has gone bad, and nobody was asked for that
		a.asked = nil
		a.answered = nil
		a.askedAll = false
	}
	a.lacks = lacks
	if progress && !a.askedAll && len(a.asked) > 0 {
		a.asked = a.asked[:len(a.asked)-1] // the same peer may have more than fits in one answer
	}
	r.askNext(name, a)
}

// askNext asks the next peer at once. After all OSDs were asked, others may still answer.
func (r *Repairer) askNext(name string, a *attempt) {
	if !a.askedAll && a.scans == 0 {
		r.ask(name, a)
	}
}

func (r *Repairer) succeed(name string) {
	r.env.Stats.Healed++
	r.repaired++
	r.Replaced(name)
}

func (r *Repairer) patch(c *wire.ObjCopy) bool {
	change, ok := r.Objects.Patch(c)
	if ok = ok && r.TakeSpace(object.Growth(change.Muts)); ok {
		r.Log.SubmitChange(change)
	}
	return ok
}
