package mdsim

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/wire"
)

// The history must have an order in which every operation takes effect at one instant between its call and its
// answer, on a tree that is nothing but names and link counts. It is judged as a whole, not name by name: a
// rename that is seen by halves, or a directory that is removed with something in it, fits no order.
//
// The search is Wing and Gong's with Lowe's memory of where it has been. What changes nothing is no branch: as
// soon as it may come and shows the present state, taking it loses nothing. What may have happened or not, for
// its client is gone, is tried when nothing else goes on.

type verdict uint8

const (
	legal verdict = iota
	illegal
	unknown // the search was given up
)

const maxVisits = 300_000

// op is a record with numbers for names and inodes.
type op struct {
	rec        *record
	call, ret  int64
	d, d2      int32
	n, n2      int32
	i          int32
	made       int32 // what it makes, should it make something
	got        int32
	list       []int32
	blur       int32 // of a read of sums: by how much these may be off
	reads, opt bool
	taken      bool
	salt       uint64
}

type search struct {
	w      *World
	ops    []op
	must   []int32 // what was answered, by call
	opts   []int32 // what may have happened
	first  int
	left   int
	nnames int32
	width  int32
	isDir  []bool
	inos   []wire.Ino

	cells  []int32
	hash   uint64
	undo   []change
	seen   map[uint64]struct{}
	visits int
	least  int // of those left, so far
	tellAt int
	stuck  []string
}

type change struct{ cell, old int32 }

// Cells of an inode; then one for each name.
const (
	cellNlink  = iota // 0: gone, or not there yet
	cellMode          //
	cellParent        // of a directory
	cells
)

func mix(a, b int32) uint64 {
	x := uint64(uint32(a))<<32 | uint64(uint32(b))
	x ^= x >> 31
	x *= 0x9e3779b97f4a7c15
	x ^= x >> 29
	x *= 0xbf58476d1ce4e5b9
	return x ^ x>>32
}

func (s *search) get(i, c int32) int32 { return s.cells[i*s.width+c] }

func (s *search) set(i, c, v int32) {
	at := i*s.width + c
	old := s.cells[at]
	if old == v {
		return
	}
	s.undo = append(s.undo, change{at, old})
	s.hash ^= mix(at, old) ^ mix(at, v)
	s.cells[at] = v
}

func (s *search) rewind(to int) {
	for len(s.undo) > to {
		u := s.undo[len(s.undo)-1]
		s.undo = s.undo[:len(s.undo)-1]
		s.hash ^= mix(u.cell, s.cells[u.cell]) ^ mix(u.cell, u.old)
		s.cells[u.cell] = u.old
	}
}

// linearize judges the whole history; why says where it ends.
func (w *World) linearize() (v verdict, why string) {
	s := newSearch(w)
	if v = s.from(); v == legal {
		return v, ""
	}
	again := newSearch(w) // to the same place, and look around there
	again.tellAt = s.least
	again.from()
	return v, strings.Join(again.stuck, "\n")
}

// unseen is a name of which a listing says nothing: it is in another piece.
const unseen = -1

func newSearch(w *World) *search {
	s := &search{w: w, nnames: int32(len(w.names)), seen: map[uint64]struct{}{}, least: math.MaxInt}
	s.width = cells + s.nnames
	names := map[string]int32{}
	for i, n := range w.names {
		names[n] = int32(i)
	}
	index := map[wire.Ino]int32{}
	add := func(ino wire.Ino, dir bool) int32 {
		i := int32(len(s.inos))
		s.inos, s.isDir = append(s.inos, ino), append(s.isDir, dir)
		if ino != 0 {
			index[ino] = i
		}
		return i
	}
	add(0, false) // nothing
	root := add(wire.RootIno, true)
	makers := map[*record]int32{}
	for _, r := range w.history {
		if r.op == wire.OpCreate || r.op == wire.OpMkdir {
			ino := w.born[r.mark]
			if r.ret != 0 && r.errno == 0 && ino == 0 && w.marks[r.got] == 0 && !r.existed {
				ino = r.got // nobody has seen its mark
			}
			if ino != 0 || r.ret == 0 || r.maybe || r.errno == 0 && r.got == 0 { // the answer to a request that is sent again may show nothing
				makers[r] = add(ino, r.op == wire.OpMkdir)
			}
		}
	}
	for _, r := range w.history {
		if r.void || r.op == wire.OpSetxattr || r.ret == 0 && !r.changes() {
			continue
		}
		o := op{rec: r, call: r.call, ret: r.ret, n: names[r.name], n2: names[r.name2], made: makers[r], reads: !r.changes() || r.errno != 0, opt: r.maybe || r.ret == 0}
		known := true
		find := func(ino wire.Ino) int32 {
			i, ok := index[ino]
			if ino != 0 && !ok {
				known = false
			}
			return i
		}
		o.d, o.d2, o.i, o.got = find(r.dir), find(r.dir2), find(r.ino), find(r.got)
		if r.op == wire.OpReaddir && r.errno == 0 {
			o.list = make([]int32, s.nnames)
			for i, n := range w.names {
				if k := wire.NameCookie(n); k < r.lo || k >= r.hi {
					o.list[i] = unseen
				}
			}
			for n, ino := range r.list {
				if i, ok := names[n]; ok {
					o.list[i] = find(ino)
				} else {
					w.fail("a listing of %v has the name %q, which nobody made", r.dir, n)
				}
			}
		}
		if !known {
			continue // of what somebody made whose fate nobody knows, and whose mark nobody has seen
		}
		if o.opt {
			if r.errno != 0 {
				continue // it was refused: nothing happened
			}
			o.ret = math.MaxInt64
		}
		if r.op == wire.OpGetvxattr && r.errno == 0 {
			if o.blur = w.blur(r); o.blur < 0 {
				continue
			}
		}
		o.salt = mix(int32(len(s.ops)), -7)
		s.ops = append(s.ops, o)
	}
	slices.SortStableFunc(s.ops, func(a, b op) int { return int(a.call - b.call) })
	for i := range s.ops {
		if s.ops[i].opt {
			s.opts = append(s.opts, int32(i))
		} else {
			s.must = append(s.must, int32(i))
		}
	}
	s.left = len(s.must)
	s.cells = make([]int32, int32(len(s.inos))*s.width)
	s.set(root, cellNlink, 1)
	s.set(root, cellMode, 0o755)
	s.undo = nil
	return s
}

// may lists what may come next of what was answered.
func (s *search) may(dst []int32) ([]int32, int64) {
	for s.first < len(s.must) && s.ops[s.must[s.first]].taken {
		s.first++
	}
	end := int64(math.MaxInt64)
	for _, i := range s.must[s.first:] {
		o := &s.ops[i]
		if o.call > end {
			break
		}
		if !o.taken {
			end = min(end, o.ret)
			dst = append(dst, i)
		}
	}
	return slices.DeleteFunc(dst, func(i int32) bool { return s.ops[i].call > end }), end
}

func (s *search) take(i int32) {
	s.ops[i].taken = true
	s.hash ^= s.ops[i].salt
	if !s.ops[i].opt {
		s.left--
	}
}

func (s *search) drop(i int32) {
	s.ops[i].taken = false
	s.hash ^= s.ops[i].salt
	if !s.ops[i].opt {
		s.left++
	}
}

func (s *search) from() verdict {
	var free []int32
	first := s.first
	var buf [16]int32
	may, end := s.may(buf[:0])
	for again := true; again; { // what changes nothing
		again = false
		for _, i := range may {
			if o := &s.ops[i]; o.reads && !o.taken && s.step(o) {
				s.take(i)
				free = append(free, i)
				again = true
			}
		}
		if again {
			may, end = s.may(may[:0])
		}
	}
	if s.left == 0 {
		return legal
	}
	back := func() {
		for _, i := range free {
			s.drop(i)
		}
		s.first = first
	}
	if s.left < s.least {
		if s.least = s.left; s.left == s.tellAt {
			s.explain(may)
			return unknown
		}
	}
	if s.visits++; s.visits > maxVisits {
		return unknown
	}
	if _, been := s.seen[s.hash]; been {
		back()
		return illegal
	}
	s.seen[s.hash] = struct{}{}
	may = slices.Clone(may)
	try := func(i int32) verdict {
		o := &s.ops[i]
		at, from := len(s.undo), s.first
		if o.taken || !s.step(o) {
			return illegal
		}
		s.take(i)
		v := s.from()
		if v == illegal {
			s.drop(i)
			s.rewind(at)
			s.first = from
		}
		return v
	}
	for _, i := range may {
		if !s.ops[i].reads {
			if v := try(i); v != illegal {
				return v
			}
		}
	}
	for _, i := range s.opts {
		if s.ops[i].call > end {
			break
		}
		if v := try(i); v != illegal {
			return v
		}
	}
	back()
	return illegal
}

// ---- the tree ----------------------------------------------------------------------------

func (s *search) entries(d int32) (all, dirs int32) {
	for n := range s.nnames {
		if i := s.get(d, cells+n); i != 0 {
			all++
			if s.isDir[i] {
				dirs++
			}
		}
	}
	return all, dirs
}

// below: x is d, or below it.
func (s *search) below(x, d int32) bool {
	for ; x != 0; x = s.get(x, cellParent) {
		if x == d {
			return true
		}
	}
	return false
}

// shows: the attributes are those that inode i has.
func (s *search) shows(i int32, r *record) bool {
	if r.valid&wire.MaskAuth != 0 && i != 1 && int32(r.attr.Mode&0o7777) != s.get(i, cellMode) {
		return false
	}
	if s.isDir[i] {
		if r.valid&wire.MaskFile == 0 || s.get(i, cellNlink) == 0 {
			return true
		}
		all, dirs := s.entries(i)
		return int32(r.attr.Size) == all && int32(r.attr.Nlink) == 2+dirs
	}
	return r.valid&wire.MaskLink == 0 || int32(r.attr.Nlink) == s.get(i, cellNlink)
}

// gone are the answers about what is no more.
func gone(e errno) bool { return e == eNOENT || e == eSTALE }

// step does what an operation does, if it was answered as it must be in this state.
func (s *search) step(o *op) bool {
	r := o.rec
	if o.d != 0 {
		switch {
		case !s.isDir[o.d]:
			return (r.errno == eNOTDIR || gone(r.errno) && s.get(o.d, cellNlink) == 0) && !o.opt
		case s.get(o.d, cellNlink) == 0:
			return !o.opt && (gone(r.errno) || r.errno == eXDEV && s.w.mayXDEV || r.op == wire.OpReaddir && r.errno == 0 && len(r.list) == 0)
		}
	}
	switch r.op {
	case wire.OpLookup:
		i := s.get(o.d, cells+o.n)
		if i == 0 {
			return r.errno == eNOENT
		}
		return r.errno == 0 && i == o.got && s.shows(i, r)
	case wire.OpGetattr:
		return s.alive(o, r) && (r.errno != 0 || s.shows(o.i, r))
	case wire.OpSnapCreate:
		return s.showsRoots(o)
	case wire.OpOpen:
		return s.alive(o, r)
	case wire.OpGetvxattr:
		return s.alive(o, r) && (r.errno != 0 || s.sumFits(o, r))
	case wire.OpReaddir:
		if r.errno != 0 {
			return false
		}
		for n := range s.nnames {
			if o.list[n] != unseen && s.get(o.d, cells+n) != o.list[n] {
				return false
			}
		}
		return true
	case wire.OpSetattr:
		if !s.alive(o, r) {
			return false
		}
		if r.errno == 0 {
			s.set(o.i, cellMode, int32(r.mode))
		}
		return true
	case wire.OpCreate, wire.OpMkdir:
		return s.create(o, r)
	case wire.OpUnlink, wire.OpRmdir:
		return s.remove(o, r)
	case wire.OpLink:
		return s.link(o, r)
	case wire.OpRename:
		return s.rename(o, r)
	}
	return false
}

// alive: what was said of inode o.i itself. One without a name is there for as long as it is open.
func (s *search) alive(o *op, r *record) bool {
	return r.errno == 0 || s.get(o.i, cellNlink) == 0 && gone(r.errno)
}

func (s *search) create(o *op, r *record) bool {
	i := s.get(o.d, cells+o.n)
	switch {
	case i == 0 && r.errno != 0:
		return false
	case i == 0:
		if o.made == 0 || o.got != 0 && o.got != o.made {
			return false
		}
		s.set(o.made, cellNlink, 1)
		s.set(o.made, cellMode, map[wire.Op]int32{wire.OpCreate: 0o644, wire.OpMkdir: 0o755}[r.op])
		s.set(o.made, cellParent, o.d)
		s.set(o.d, cells+o.n, o.made)
		return true
	case o.opt:
		return false
	case r.op == wire.OpMkdir || r.flags != 0:
		return r.errno == eEXIST
	case s.isDir[i]:
		return r.errno == eISDIR
	}
	return r.errno == 0 && (o.got == i || o.got == 0)
}

func (s *search) remove(o *op, r *record) bool {
	i := s.get(o.d, cells+o.n)
	want := errno(0)
	switch {
	case i == 0:
		want = eNOENT
	case r.op == wire.OpUnlink && s.isDir[i]:
		want = eISDIR
	case r.op == wire.OpRmdir && !s.isDir[i]:
		want = eNOTDIR
	case r.op == wire.OpRmdir:
		if n, _ := s.entries(i); n > 0 || s.keptBySnapshots(i, r) {
			want = eNOTEMPTY
		}
	}
	if r.errno != want {
		return false
	}
	if want == 0 {
		s.set(o.d, cells+o.n, 0)
		s.unname(i)
	}
	return true
}

func (s *search) unname(i int32) { s.set(i, cellNlink, s.get(i, cellNlink)-1) }

func (s *search) link(o *op, r *record) bool {
	there := s.get(o.d, cells+o.n) != 0
	dead := s.get(o.i, cellNlink) == 0
	switch {
	case r.errno == 0:
		if there || s.isDir[o.i] {
			return false
		}
		s.set(o.d, cells+o.n, o.i)
		s.set(o.i, cellNlink, s.get(o.i, cellNlink)+1)
		return true
	case r.errno == eEXIST:
		return there
	case r.errno == ePERM:
		return s.isDir[o.i]
	case r.errno == eXDEV:
		return s.w.mayXDEV
	}
	return gone(r.errno) && dead
}

func (s *search) rename(o *op, r *record) bool {
	if no := s.get(o.d2, cellNlink) == 0; no || !s.isDir[o.d2] {
		return !o.opt && (no && gone(r.errno) || !s.isDir[o.d2] && r.errno == eNOTDIR || r.errno == eXDEV && s.w.mayXDEV)
	}
	i, j := s.get(o.d, cells+o.n), s.get(o.d2, cells+o.n2)
	exchange, keep := r.flags == wire.RenameExchange, r.flags == wire.RenameNoReplace
	full := false
	if j != 0 && s.isDir[j] {
		n, _ := s.entries(j)
		full = n > 0 || s.keptBySnapshots(j, r)
	}
	// What is wrong with it. Of several things, any may be said.
	wrong := [...]struct {
		is bool
		e  errno
	}{
		{i == 0 || exchange && j == 0, eNOENT},
		{keep && j != 0, eEXIST},
		{i != 0 && s.isDir[i] && s.below(o.d2, i) || exchange && j != 0 && s.isDir[j] && s.below(o.d, j), eINVAL},
		{!exchange && i != 0 && j != 0 && i != j && s.isDir[i] && !s.isDir[j], eNOTDIR},
		{!exchange && i != 0 && j != 0 && !s.isDir[i] && s.isDir[j], eISDIR},
		{!exchange && i != j && full, eNOTEMPTY},
	}
	for _, w := range wrong {
		if w.is && (r.errno == 0 || r.errno == w.e) {
			return r.errno != 0
		}
	}
	if r.errno != 0 {
		return r.errno == eXDEV && s.w.mayXDEV
	}
	if i == j { // two names of one inode, or the same name twice
		return true
	}
	s.set(o.d, cells+o.n, 0)
	if exchange {
		s.set(o.d, cells+o.n, j)
		s.settleIn(j, o.d)
	} else if j != 0 {
		s.unname(j)
	}
	s.set(o.d2, cells+o.n2, i)
	s.settleIn(i, o.d2)
	return true
}

func (s *search) settleIn(i, d int32) {
	if s.isDir[i] {
		s.set(i, cellParent, d)
	}
}

// explain notes where the search stands: what cannot be, and what the tree has there.
func (s *search) explain(may []int32) {
	s.stuck = s.stuck[:0]
	about := map[wire.Ino]bool{}
	for _, i := range may {
		r := s.ops[i].rec
		if s.ops[i].reads && !s.step(&s.ops[i]) {
			s.stuck = append(s.stuck, "cannot be: "+r.String())
			for _, ino := range []wire.Ino{r.dir, r.dir2, r.ino, r.got} {
				if ino != 0 {
					about[ino] = true
				}
			}
		} else {
			s.stuck = append(s.stuck, "could come: "+r.String())
		}
	}
	for i, ino := range s.inos {
		if !about[ino] {
			continue
		}
		line := fmt.Sprintf("the tree: %v nlink %d mode %o", ino, s.get(int32(i), cellNlink), s.get(int32(i), cellMode))
		for n := range s.nnames {
			if x := s.get(int32(i), cells+n); x != 0 {
				line += fmt.Sprintf(" %s=%v", s.w.names[n], s.inos[x])
			}
		}
		s.stuck = append(s.stuck, line)
	}
}
