package mdsim

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/fsck"
	"github.com/capstan-fs/capstan/fsck/walk"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/wire"
)

// Result is what a run did.
type Result struct {
	Class                                                     string
	Runs, Ops, Asked, Cached, Async, Steps                    int
	Lives, Warm, Deaths, Deposed, Stopped                     int
	Pins, Moves, Pieces, Parts, Locks, Redirects, XDEV, Words int
	Evicted, Unjudged, Sums, SumsJudged                       int
	Virtual                                                   int64
	Print                                                     uint64 // of the times of all that happened: the same for the same run
	ReplicaReads, Borrowed                                    int
	Snapshots, ObjectErrors, Placed                           int
}

// begin makes the cluster and waits until it serves.
func (w *World) begin() {
	w.mon = newMonitors(w)
	w.mon.now(&mon.FSRanks{N: uint32(w.ranks)})
	for range w.ranks + w.spares {
		w.newDaemon().start()
	}
	if !w.run(30*second, w.allActive) {
		w.fail("the ranks do not become active: %s", w.where())
	}
}

func (w *World) allActive() bool {
	f := w.mon.state.FS
	for _, r := range ranksOf(f) {
		if uint32(r) < f.MaxRanks && (f.Ranks[r].State != clustermap.RankActive || w.holder(r) == nil) {
			return false
		}
	}
	return true
}

// judgeReplicas: what a rank may read of directories above its own is so, at the rank that has them.
func (w *World) judgeReplicas(d *daemon) {
	if w.holder(d.rank) != d {
		return // it has been replaced, and will hear so
	}
	for _, x := range d.core.Replicas() {
		of := w.holder(x.Rank)
		if !x.Readable || of == nil || of.inst != x.Of || of.core.State() != clustermap.RankActive {
			continue
		}
		is := of.core.KnownAs(x.Ino)
		if is == nil && x.Is.Up == 0 {
			continue // removed, and so it says
		}
		if is != nil {
			is.At = x.Is.At // who has the directory above: a hint
		}
		if is == nil || !reflect.DeepEqual(*is, x.Is) {
			w.fail("rank %d knows %v of rank %d as %+v, and it is %+v", d.rank, x.Ino, x.Rank, x.Is, is)
		}
	}
}

func (w *World) where() string {
	var out []string
	f := w.mon.state.FS
	for _, r := range ranksOf(f) {
		in := f.Ranks[r]
		s := fmt.Sprintf("rank %d is %v", r, in.State)
		if d := w.holder(r); d != nil {
			s += fmt.Sprintf(" at mds.%s, which is %v", d.name, d.core.State())
			for _, x := range d.core.Why() {
				s += fmt.Sprintf("\n  %s %s %s of %s (%d ms): for %s", x.Kind, x.What, x.Ino, x.Who, x.SinceMs, strings.Join(x.For, ", "))
			}
		}
		out = append(out, s)
	}
	return strings.Join(out, "\n")
}

// work lets clients work under faults.
func (w *World) work() {
	if w.err != nil {
		return
	}
	for range w.nclients {
		w.join()
	}
	w.run(300*ms, nil) // something is there before the first fault
	if w.opt.Snapshots {
		w.beginSnapshots()
	}
	if w.opt.Owners {
		w.changeOwnersLater(w.newClient())
	}
	w.after(w.between(0, w.calm), w.chaos)
	w.run(60*second, func() bool { return w.res.Ops >= w.things })
}

// settle ends the faults; then everything must come to rest, and what is there is judged.
func (w *World) settle() {
	if w.err != nil {
		return
	}
	w.heal()
	idle := func() bool {
		for _, c := range w.clients {
			for _, p := range c.procs {
				if !c.dead && !p.idle() {
					return false
				}
			}
		}
		return w.allActive() && w.snaps.idle()
	}
	if !w.run(40*second, idle) {
		w.fail("not everything comes to rest: %s\n%s", w.waits(), w.where())
		return
	}
	if w.powerOff {
		for _, d := range w.daemons {
			d.crash("power, in the end", 10*ms)
		}
		w.run(w.grace, nil)
		if !w.run(30*second, w.allActive) {
			w.fail("the ranks do not become active again: %s", w.where())
			return
		}
	}
	w.lookAtAll()
	if w.err != nil {
		return
	}
	switch v, why := w.linearize(); v {
	case unknown:
		w.res.Unjudged++
	case illegal:
		w.fail("the history fits no order:\n%s\n%s", why, w.related(why))
		return
	}
	w.rest()
}

func (w *World) waits() string {
	var out []string
	for _, c := range w.clients {
		for _, p := range c.procs {
			if !c.dead && p.busy != nil {
				out = append(out, "waits: "+p.busy.String())
			}
		}
	}
	return strings.Join(out, "\n")
}

// lookAtAll reads the whole tree with a client that knows nothing: what was acknowledged must be there, and
// all that is there must have been made.
func (w *World) lookAtAll() {
	c := w.newClient()
	dirs := []wire.Ino{wire.RootIno}
	seen := map[wire.Ino]bool{}
	for len(dirs) > 0 && w.err == nil {
		d := dirs[0]
		dirs = dirs[1:]
		l := w.await("a listing", func(k func(*record)) { c.list(d, k) })
		for _, n := range w.names {
			if l == nil || l.whole[n] == 0 {
				continue
			}
			r := w.await("a lookup", func(k func(*record)) { c.lookup(d, n, k) })
			if r == nil || r.got == 0 || seen[r.got] {
				continue
			}
			seen[r.got] = true
			st := w.await("a stat", func(k func(*record)) { c.stat(r.got, k) })
			if st != nil && st.attr.Mode&0170000 == 0040000 {
				w.oneOwner(c, r.got)
				dirs = append(dirs, r.got)
			}
		}
	}
}

// await lets the world go on until something is answered.
func (w *World) await(what string, ask func(func(*record))) (out *record) {
	ask(func(r *record) { out = r })
	if !w.run(20*second, func() bool { return out != nil }) {
		w.fail("%s is not answered:\n%s", what, w.where())
	}
	return out
}

// oneOwner: whomever one asks for a directory, one comes to the same rank. It may be on its way just now, when
// ranks move what they have by themselves.
func (w *World) oneOwner(c *client, dir wire.Ino) {
	for try := 0; w.err == nil; try++ {
		own, other := wire.NoRank, wire.NoRank
		for _, r := range ranksOf(w.mon.state.FS) {
			if w.holder(r) == nil {
				continue
			}
			c.node(dir).moveTo(c.sessionWith(r))
			w.await("a stat", func(k func(*record)) { c.stat(dir, k) })
			if at := c.node(dir).at.num; own == wire.NoRank {
				own = at
			} else if at != own {
				other = at
			}
		}
		if other == wire.NoRank {
			return
		}
		if try == 20 {
			w.fail("who asks for %v comes to rank %d or to rank %d, as he begins", dir, own, other)
		}
		w.run(100*ms, nil)
	}
}

// checkCaps: what clients may use of an inode fits together, and comes from one rank.
func (w *World) checkCaps(c *client, in *node) {
	mine := in.cap.issued &^ caps.Pin
	if mine.Has(caps.FileAppend) && !mine.Has(caps.FileWr) {
		w.fail("c%d has %v of %v: Fa without Fw", c.num, in.cap.issued, in.ino)
	}
	if mine == 0 || !in.at.usable() {
		return
	}
	for _, o := range w.clients {
		x := o.nodes[in.ino]
		if o == c || o.dead || x == nil || x.cap.issued&^caps.Pin == 0 || !x.at.usable() {
			continue
		}
		writers := in.claim != nil || x.claim != nil
		excl := (in.cap.issued|x.cap.issued)&caps.FileExcl != 0
		if (writers || excl) && (c.fenced() || o.fenced()) {
			continue
		}
		if x.at.num != in.at.num {
			w.fail("two ranks speak for %v: c%d has %v of rank %d, c%d has %v of rank %d", in.ino, c.num, in.cap.issued, in.at.num, o.num, x.cap.issued, x.at.num)
		}
		// An open for writing that is resent after an eviction gets its caps without a claim.
		if writers || w.opt.Class == regionsClass.name && !in.isDir() {
			w.checkFileCaps(in, x)
		} else if excl && (!in.isDir() || in.cap.issued&x.cap.issued&caps.FileShared != 0) {
			w.fail("c%d has %v of %v, beside c%d with %v", c.num, in.cap.issued, in.ino, o.num, x.cap.issued)
		}
	}
}

// rest lets everything end: clients leave, what has no name is purged, sums go up. Then the objects are judged.
func (w *World) rest() {
	for _, c := range w.clients {
		for _, in := range slices.Clone(c.all) {
			in.opens = 0
			c.forget(in)
		}
	}
	if w.calmDown(); w.opt.Snapshots {
		w.endSnapshots()
	}
	if w.opt.Owners {
		w.checkOwners()
	}
	w.run(45*second, nil)
	if w.err != nil {
		return
	}
	if w.somethingWaits() { // for a client that is dead, perhaps, whose session ends in the end
		w.run(20*w.validity, nil)
	}
	if w.somethingWaits() {
		w.fail("something waits for ever:\n%s", w.where())
		return
	}
	for _, r := range ranksOf(w.mon.state.FS) {
		if d := w.holder(r); d != nil && len(d.core.Lost()) > 0 {
			w.fail("rank %d does not know what is above %q, and has %+v", r, d.core.Lost(), d.core.Replicas())
			return
		}
	}
	w.checkAllSafe()
	w.fsck("at rest")
}

// checkAllSafe fails if a client still waits to hear that an answered request is durable. Its fsync
// would never return.
func (w *World) checkAllSafe() {
	for _, c := range w.clients {
		for _, s := range c.sessions {
			for _, k := range s.kept {
				if !c.dead && k.early && !k.dropped {
					w.fail("c%d never hears that its %v (tid %d) is safe", c.num, k.call.req.Op, k.tid)
					return
				}
			}
		}
	}
}

func (w *World) somethingWaits() bool {
	return slices.ContainsFunc(ranksOf(w.mon.state.FS), func(r wire.Rank) bool {
		d := w.holder(r)
		return d != nil && len(d.core.Why()) > 0
	})
}

// calmDown makes signs of life rare: nothing happens to anybody any more, and they are most of what happens.
func (w *World) calmDown() {
	w.grace = 30 * second
	w.mon.set.MDSLease = w.grace
	w.mon.elect(false)
	w.run(100*ms, nil)
	for _, d := range w.daemons {
		d.sendBeacon()
	}
}

func (w *World) fsck(when string) {
	f := w.mon.state.FS
	p := fsck.Params{MetaPool: metaPool, DataPool: dataPool, ObjectSize: 1 << 12, InoRanges: f.Ranks[0].InoRanges}
	for r := wire.Rank(1); r < maxRanks; r++ {
		if in, there := f.Ranks[r]; there && in.Created {
			p.Others = append(p.Others, fsck.Other{Rank: r, InoRanges: in.InoRanges})
		}
	}
	rep, err := walk.Check(context.Background(), &w.store, p, nil)
	if err != nil {
		w.fail("fsck: %v", err)
		return
	}
	var out []string
	for i := range rep.Findings {
		out = append(out, rep.Findings[i].Text())
	}
	if rep.Snapshots > 0 && w.snaps.ended {
		out = append(out, "SN7: deleted snapshots are still in the table")
	}
	if len(out) > 0 {
		w.fail("fsck %s finds:\n%s", when, strings.Join(out, "\n"))
	}
}

// related is the part of the history that has to do with what cannot be, up to a little behind it.
func (w *World) related(why string) string {
	at := int64(0)
	for _, r := range w.history {
		if strings.Contains(why, "cannot be: "+r.String()) && (at == 0 || r.call < at) {
			at = r.call
		}
	}
	var out []string
	for _, r := range w.history {
		if r.void || r.op == wire.OpSetxattr || r.call > at+20 {
			continue
		}
		for _, ino := range []wire.Ino{r.dir, r.dir2, r.ino, r.got} {
			if ino > wire.RootIno && strings.Contains(why, ino.String()) || ino == wire.RootIno && r.changes() && strings.Contains(why, " 0x1/") {
				out = append(out, r.String())
				break
			}
		}
	}
	return strings.Join(out[max(0, len(out)-40):], "\n")
}
