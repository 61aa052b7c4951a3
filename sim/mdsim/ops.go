package mdsim

import (
	"fmt"
	"strings"

	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

// errnos that answers carry.
type errno uint32

const (
	ePERM     errno = 1
	eNOENT    errno = 2
	eIO       errno = 5
	eEXIST    errno = 17
	eXDEV     errno = 18
	eNOTDIR   errno = 20
	eISDIR    errno = 21
	eINVAL    errno = 22
	eBUSY     errno = 16
	eE2BIG    errno = 7
	eMLINK    errno = 31
	eNOTEMPTY errno = 39
	eNODATA   errno = 61
	eSTALE    errno = 116
)

// record is one operation of the history: what was asked, what came of it, and when.
type record struct {
	client, gen int
	call, ret   int64 // of the order of all calls and answers; ret 0: never answered
	at, until   int64 // … as times
	op          wire.Op
	flags       uint32
	dir, dir2   wire.Ino
	name, name2 string
	ino         wire.Ino // asked about
	mode        uint32   // of a setattr
	mark        uint32   // of what it makes

	errno   errno
	got     wire.Ino // what it leads to, or what was made
	existed bool     // the create opened a file of another rank that was there
	attr    wire.Attr
	valid   wire.AttrMask
	list    map[string]wire.Ino
	lo, hi  uint64              // cookies of the names that a listing speaks of
	whole   map[string]wire.Ino // all that a listing in pieces has shown
	sum     int                 // of names below a directory: files, or with dirs directories
	dirs    bool
	cached  bool // answered by the client alone
	safe    bool
	maybe   bool // its client is gone: it happened or not
	void    bool // it says nothing any more
	tree    tree // of a snapshot

	group []wire.Ino // the other roots of a snapshot
}

func (r *record) changes() bool { return r.op.Mutates() && r.op != wire.OpSetxattr }

func (r *record) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%9.4f-%9.4f c%d.%d %v", float64(r.at)/1e9, float64(r.until)/1e9, r.client, r.gen, r.op)
	if r.dir != 0 {
		fmt.Fprintf(&b, " %v/%s", r.dir, r.name)
	}
	if r.dir2 != 0 {
		fmt.Fprintf(&b, " -> %v/%s flags %d", r.dir2, r.name2, r.flags)
	}
	if r.ino != 0 {
		fmt.Fprintf(&b, " %v", r.ino)
	}
	switch {
	case r.ret == 0:
		b.WriteString(": no answer")
	case r.errno != 0:
		fmt.Fprintf(&b, ": errno %d", r.errno)
	default:
		fmt.Fprintf(&b, ": %v", r.got)
		if r.valid != 0 {
			fmt.Fprintf(&b, " mode %o nlink %d size %d valid %x", r.attr.Mode, r.attr.Nlink, r.attr.Size, r.valid)
		}
		if r.op == wire.OpReaddir {
			fmt.Fprintf(&b, " %v", r.list)
		}
		if r.op == wire.OpGetvxattr {
			fmt.Fprintf(&b, " %d below, directories %v", r.sum, r.dirs)
		}
	}
	if r.tree != nil {
		fmt.Fprintf(&b, " %v", r.tree)
	}
	if r.cached {
		b.WriteString(" cached")
	}
	if r.maybe {
		b.WriteString(" (its client is gone)")
	}
	return b.String()
}

// note begins a record.
func (c *client) note(r record) *record {
	r.client, r.gen, r.call, r.at = c.num, c.gen, c.w.tick(), c.w.now
	c.w.history = append(c.w.history, &r)
	return c.w.history[len(c.w.history)-1]
}

// tick gives calls and answers their order.
func (w *World) tick() int64 {
	w.ticks++
	return w.ticks
}

// doubt: what an instance saw behind its first change that may be lost says nothing.
func (w *World) doubt(client, gen int) {
	first := int64(0)
	for _, r := range w.history {
		if r.client == client && r.gen == gen && r.maybe && (first == 0 || r.call < first) {
			first = r.call
		}
	}
	if first == 0 {
		return
	}
	for _, r := range w.history {
		if r.client == client && r.gen == gen && !r.maybe && (r.ret == 0 || r.ret >= first) && (!r.changes() || r.errno != 0 || w.found(r) || r.ontoItself()) {
			r.void = true
		}
	}
}

func (r *record) ontoItself() bool {
	return r.op == wire.OpRename && r.dir == r.dir2 && r.name == r.name2
}

// found: r was to make a file, and opened one that was there.
func (w *World) found(r *record) bool {
	made := w.marks[r.got]
	return r.op == wire.OpCreate && made != 0 && made != r.mark
}

// identify learns which mark an inode has: its maker drew it, and the rank repeats it. So a number that is
// given out twice, or a create that is run twice, is seen.
func (w *World) identify(st *wire.InodeStat) {
	if st.Attr.Mode == 0 || st.Ino == wire.RootIno || st.Valid&wire.MaskAuth == 0 {
		return
	}
	m := st.Attr.UID
	if had, known := w.marks[st.Ino]; known && had != m {
		w.fail("inode number %v was given out twice: to what mark %d made, and mark %d", st.Ino, had, m)
	}
	if had, known := w.born[m]; known && had != st.Ino {
		w.fail("what mark %d made is there twice: as %v and %v", m, had, st.Ino)
	}
	w.marks[st.Ino], w.born[m] = m, st.Ino
}

// ask sends a request and notes its answer; then goes on.
func (c *client) ask(r *wire.Request, rec *record, then func(*record)) {
	w := c.w
	if c.tryAsync(r, rec) {
		then(rec)
		return
	}
	if gen := c.gen; c.outrunsAsync(r) {
		w.after(ms, func() {
			c.do(func() {
				if rec.void = c.gen != gen; rec.void {
					then(rec)
				} else {
					c.ask(r, rec, then)
				}
			})
		})
		return
	}
	w.res.Asked++
	c.start(r, rec, func(m *wire.Reply) {
		if m == nil {
			rec.maybe = rec.changes()
			rec.void = !rec.maybe
			then(rec)
			return
		}
		rec.ret, rec.until, rec.errno = w.tick(), w.now, errno(m.Errno)
		if m.Errno == 0 {
			rec.take(m)
		}
		if w.refusedForDamage(m) {
			rec.void = true
		} else {
			w.judgeErrno(rec)
		}
		then(rec)
	})
}

func (rec *record) take(m *wire.Reply) {
	if t := m.Target; t != nil && rec.op != wire.OpRename && rec.op != wire.OpUnlink && rec.op != wire.OpRmdir {
		rec.got = t.Ino
		if rec.op == wire.OpLookup || rec.op == wire.OpGetattr {
			rec.attr, rec.valid = t.Attr, t.Valid
		}
	}
	if m.Far != nil {
		rec.got, rec.existed = m.Far.Ino, m.Existed
	}
	if rec.op == wire.OpGetvxattr {
		rec.takeSum(m.Value)
	}
	if rec.op == wire.OpReaddir {
		rec.list = map[string]wire.Ino{}
		for i := range m.Entries {
			rec.list[m.Entries[i].Name] = m.Entries[i].Ino
		}
	}
}

// from notes an answer that the cache gave. A rank does not ask the author of a change for what it caches of the
// name: until the answer is there, the author's other processes see the name as it was, while other hosts may
// see it changed already. Nothing is promised before a change returns, so that is not judged.
func (rec *record) from(c *client) {
	rec.void = c.changing(max(rec.dir, rec.ino), rec.name)
	rec.ret, rec.until, rec.cached = c.w.tick(), c.w.now, true
	c.w.res.Cached++
}

// changing: a change of ours of this name is on its way; "": of any in the directory.
func (c *client) changing(dir wire.Ino, n string) bool {
	if dir == 0 {
		return false
	}
	for _, s := range c.sessions {
		for _, k := range s.kept {
			if r := k.call.req; !k.early && !k.dropped && (k.call.ino == dir && (n == "" || r.Name == n) || r.NewDir == dir && (n == "" || r.NewName == n)) {
				return true
			}
		}
	}
	return false
}

// lookup finds a name, by the cache if that may.
func (c *client) lookup(dir wire.Ino, n string, then func(*record)) {
	rec := c.note(record{op: wire.OpLookup, dir: dir, name: n})
	if in := c.nodes[dir]; in != nil {
		if ino, ok := in.mayName(n); ok && (ino == 0 || c.nodes[ino] != nil) {
			rec.got = ino
			if ino == 0 {
				rec.errno = eNOENT
			}
			rec.from(c)
			then(rec)
			return
		}
	}
	c.ask(&wire.Request{Op: wire.OpLookup, Ino: dir, Name: n}, rec, then)
}

const statMask = wire.MaskAuth | wire.MaskLink | wire.MaskFile

// stat is what an inode shows. A rank may leave a group out that it cannot show now: it is asked again.
func (c *client) stat(ino wire.Ino, then func(*record)) {
	rec := c.note(record{op: wire.OpGetattr, ino: ino})
	if in := c.nodes[ino]; in != nil && in.mayAttr(statMask) {
		rec.got, rec.attr, rec.valid = ino, in.attr, statMask
		rec.from(c)
		then(rec)
		return
	}
	c.ask(&wire.Request{Op: wire.OpGetattr, Ino: ino, Mask: statMask}, rec, then)
}

// make makes a file or a directory, with a mark as its owner.
func (c *client) make(op wire.Op, dir wire.Ino, n string, excl bool, then func(*record)) {
	c.w.lastMark++
	rec := c.note(record{op: op, dir: dir, name: n, mark: c.w.lastMark})
	r := &wire.Request{Op: op, Ino: dir, Name: n, Mode: 0o755, UID: rec.mark}
	if op == wire.OpCreate {
		r.Mode = 0o644
		if excl {
			r.OpenFlags, rec.flags = oEXCL, 1
		}
	}
	c.ask(r, rec, then)
}

const oEXCL = 0o200

func (c *client) remove(op wire.Op, dir wire.Ino, n string, then func(*record)) {
	c.ask(&wire.Request{Op: op, Ino: dir, Name: n}, c.note(record{op: op, dir: dir, name: n}), then)
}

func (c *client) rename(dir wire.Ino, n string, dir2 wire.Ino, n2 string, flags uint32, then func(*record)) {
	c.ask(&wire.Request{Op: wire.OpRename, Ino: dir, Name: n, NewDir: dir2, NewName: n2, RenameFlags: flags},
		c.note(record{op: wire.OpRename, dir: dir, name: n, dir2: dir2, name2: n2, flags: flags}), then)
}

func (c *client) linkTo(ino, dir wire.Ino, n string, then func(*record)) {
	c.ask(&wire.Request{Op: wire.OpLink, Ino: dir, Name: n, Other: ino}, c.note(record{op: wire.OpLink, dir: dir, name: n, ino: ino}), then)
}

func (c *client) chmod(ino wire.Ino, mode uint32, then func(*record)) {
	c.ask(&wire.Request{Op: wire.OpSetattr, Ino: ino, Set: wire.SetMode, Attr: wire.SetAttr{Mode: mode}},
		c.note(record{op: wire.OpSetattr, ino: ino, mode: mode}), then)
}

// move lets the rank that has a directory, as far as the client knows, hand it over as if rank 0 had found that to
// be better: with nobody who waits for it, and no pin.
func (c *client) move(dir wire.Ino, to wire.Rank) {
	c.decide(dir, &wire.MoveDir{Ino: dir, To: to, Why: "sim"})
}

// spread lets some ranks have the names of a directory together, or one of them all again.
func (c *client) spread(dir wire.Ino) {
	over := []wire.Rank{c.node(dir).at.num}
	for n := range wire.Rank(c.w.mon.state.FS.MaxRanks) {
		if n != over[0] && c.w.dice(0.6) {
			over = append(over, n)
		}
	}
	c.decide(dir, &wire.SpreadDir{Ino: dir, Over: over, Why: "sim"})
}

// decide gives the rank that has a directory, as far as the client knows, a word of rank 0.
func (c *client) decide(dir wire.Ino, m wire.Message) {
	from, decider := c.w.holder(c.node(dir).at.num), c.w.holder(0)
	if from == nil || decider == nil {
		return
	}
	c.w.res.Moves++
	ev := mds.Event{Kind: mds.FromPeer, Rank: 0, Instance: decider.inst, Msg: m}
	life := from.life
	from.do(func() {
		if from.life == life {
			from.event(ev)
		}
	})
}

// rule sets or ends an ephemeral pin.
func (c *client) rule(dir wire.Ino, then func(*record)) {
	rules := [][2]string{{"ceph.dir.pin.distributed", "1"}, {"ceph.dir.pin.distributed", "0"}, {"ceph.dir.pin.random", "0.5"}, {"ceph.dir.pin.random", "0"}}
	r := rules[c.w.rng.IntN(len(rules))]
	c.ask(&wire.Request{Op: wire.OpSetxattr, Ino: dir, Xname: r[0], Xval: []byte(r[1])}, c.note(record{op: wire.OpSetxattr, ino: dir}), then)
}

// pin hands a directory to a rank; -1: to whoever has the one above.
func (c *client) pin(dir wire.Ino, to int, then func(*record)) {
	c.ask(&wire.Request{Op: wire.OpSetxattr, Ino: dir, Xname: "ceph.dir.pin", Xval: fmt.Append(nil, to)}, c.note(record{op: wire.OpSetxattr, ino: dir}), func(r *record) {
		if r.errno == 0 && r.ret != 0 {
			c.w.res.Pins++
		}
		then(r)
	})
}
