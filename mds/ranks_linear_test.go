package mds

import (
	"fmt"
	"os"
	"slices"
	"sort"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/wire"
)

// A few users change the same few names at a time, in directories of three ranks that are handed around
// meanwhile, while ranks die. Every answer must fit one order of all operations: no user may see half of what ranks
// do together, or miss what has happened.
func TestAnswersOfRanksFitOneOrder(t *testing.T) {
	t.Parallel()
	seeds := int64(60)
	if testing.Short() {
		seeds = 10
	}
	if n, err := strconv.Atoi(os.Getenv("CAPSTAN_SEEDS")); err == nil {
		seeds = int64(n)
	}
	for _, seed := range searchSeeds(t, seeds) {
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) { playRace(t, seed) })
	}
}

// treeOut is an answer.
type treeOut struct {
	errno errno.Code
	ino   wire.Ino
	nlink uint32
	list  string
}

// treeModel is a tree as one user alone would see it: "dir/name=inode" for each name, directories with a d.
var treeModel = porcupine.Model{
	Init: func() any { return "" },
	Step: func(state, in, out any) (bool, any) {
		m, q, a := linParse(state.(string)), in.(*wire.Request), out.(treeOut)
		e := treeStep(m, q, a)
		return e, linJoin(m)
	},
	Equal: func(a, b any) bool { return a == b },
}

func inoOf(v string) wire.Ino {
	n, _ := strconv.ParseUint(strings.TrimSuffix(v, "d"), 10, 64)
	return wire.Ino(n)
}

// treeStep changes m as q does, and reports whether a can be the answer.
func treeStep(m map[string]string, q *wire.Request, a treeOut) bool {
	isDir := func(v string) bool { return strings.HasSuffix(v, "d") }
	removed := func(d wire.Ino) bool {
		if d == root {
			return false
		}
		for _, v := range m {
			if v == fmt.Sprintf("%dd", d) {
				return false
			}
		}
		return true
	}
	empty := func(v string) bool {
		for k := range m {
			if strings.HasPrefix(k, fmt.Sprintf("%x/", uint64(inoOf(v)))) {
				return false
			}
		}
		return true
	}
	below := func(d, top wire.Ino) bool { // d is top, or below it
		for range 100 {
			if d == top {
				return true
			}
			up := wire.Ino(0)
			for k, v := range m {
				if isDir(v) && inoOf(v) == d {
					n, _ := strconv.ParseUint(k[:strings.Index(k, "/")], 16, 64)
					up = wire.Ino(n)
				}
			}
			if up == 0 {
				return false
			}
			d = up
		}
		return false
	}
	key := linKey(q.Ino, q.Name)
	cur, there := m[key]
	if q.Op != wire.OpGetattr && removed(q.Ino) {
		return a.errno == eNOENT || a.errno == eSTALE || q.Op == wire.OpReaddir && a.list == ""
	}
	switch q.Op {
	case wire.OpLookup:
		if !there {
			return a.errno == eNOENT
		}
		return a.errno == ok && a.ino == inoOf(cur)
	case wire.OpGetattr:
		n := uint32(0)
		for _, v := range m {
			if v == fmt.Sprint(uint64(q.Ino)) {
				n++
			}
		}
		return a.errno == ok && a.nlink == n || n == 0 && (a.errno == eSTALE || a.errno == eNOENT)
	case wire.OpReaddir:
		var want []string
		for k, v := range m {
			if strings.HasPrefix(k, linKey(q.Ino, "")) {
				want = append(want, fmt.Sprintf("%s:%x", k[strings.Index(k, "/")+1:], uint64(inoOf(v))))
			}
		}
		sort.Strings(want)
		return a.errno == ok && (a.list == "?" || a.list == strings.Join(want, " "))
	case wire.OpCreate, wire.OpMkdir:
		if there {
			return a.errno == eEXIST
		}
		if m[key] = fmt.Sprint(uint64(a.ino)); q.Op == wire.OpMkdir {
			m[key] += "d"
		}
		return a.errno == ok
	case wire.OpUnlink:
		switch {
		case !there:
			return a.errno == eNOENT
		case isDir(cur):
			return a.errno == eISDIR
		}
		delete(m, key)
		return a.errno == ok
	case wire.OpRmdir:
		switch {
		case !there:
			return a.errno == eNOENT
		case !isDir(cur):
			return a.errno == eNOTDIR
		case !empty(cur):
			return a.errno == eNOTEMPTY
		}
		delete(m, key)
		return a.errno == ok
	case wire.OpLink:
		gone := true
		for _, v := range m {
			gone = gone && v != fmt.Sprint(uint64(q.Other))
		}
		switch {
		case gone && a.errno != ok: // one with no name left may be given one again, until it is purged
			return a.errno == eNOENT || a.errno == eSTALE || there && a.errno == eEXIST
		case there:
			return a.errno == eEXIST
		}
		m[key] = fmt.Sprint(uint64(q.Other))
		return a.errno == ok
	case wire.OpRename:
		to := linKey(q.NewDir, q.NewName)
		old, over := m[to]
		exchange := q.RenameFlags&wire.RenameExchange != 0
		var es []errno.Code // any of them will do
		add := func(is bool, e errno.Code) {
			if is {
				es = append(es, e)
			}
		}
		add(!there || exchange && !over || removed(q.NewDir), eNOENT)
		add(removed(q.NewDir), eSTALE)
		add(over && q.RenameFlags&wire.RenameNoReplace != 0, eEXIST)
		add(there && isDir(cur) && below(q.NewDir, inoOf(cur)), eINVAL)
		add(over && isDir(old) && exchange && below(q.Ino, inoOf(old)), eINVAL)
		if there && over && cur != old && !exchange {
			add(isDir(cur) && !isDir(old), eNOTDIR)
			add(!isDir(cur) && isDir(old), eISDIR)
			add(isDir(old) && !empty(old), eNOTEMPTY)
		}
		if len(es) > 0 {
			return slices.Contains(es, a.errno)
		}
		if a.errno != ok {
			return false
		}
		if cur == old {
			return true
		}
		if delete(m, key); exchange {
			m[key] = old
		}
		m[to] = cur
		return true
	}
	return false
}

// racer is a user with one request under way.
type racer struct {
	*user
	m    *wire.Request // nil: none
	dup  *wire.Request
	c    *client
	tid  wire.Tid
	seen int
	life *Rank
	call int64
	hops int
}

// begin asks whoever has m.Ino, as far as is known.
func (x *racer) begin() bool {
	c := x.user.c[x.at[x.m.Ino]]
	if c.w.dead {
		return false
	}
	dup := *x.m
	x.c, x.dup, x.seen, x.life = c, &dup, len(c.msgs), c.w.r
	x.tid = c.ask(&dup)
	return true
}

// look goes on with the request; it returns the answer when that is there.
func (x *racer) look() *wire.Reply {
	if x.c == nil {
		x.begin()
		return nil
	}
	c := x.c
	if rep := c.replies[x.tid]; rep != nil {
		x.c = nil
		return rep
	}
	for _, msg := range c.msgs[x.seen:] {
		if r, is := msg.(*wire.Redirect); is && r.Tid == x.tid {
			c.forget(func(q *wire.Request) bool { return q.Tid == x.tid })
			x.at[x.m.Ino], x.c = r.Rank, nil
			if x.hops++; x.hops > 1000 {
				x.rk.t.Fatalf("%v of %v is sent in a ring", x.m.Op, x.m.Ino)
			}
			x.begin()
			return nil
		}
	}
	x.seen = len(c.msgs)
	if x.life != c.w.r && !c.w.dead && c.w.r.State() == clustermap.RankActive {
		x.life = c.w.r
		retry := *x.dup
		retry.Flags |= wire.ReqRetry
		c.post(x.tid, &retry)
	}
	return nil
}

func playRace(t *testing.T, seed int64) {
	rk := newRanks(t, seed, 3)
	var us []*racer
	for range 3 + rk.rng.Intn(4) {
		us = append(us, &racer{user: rk.user()})
	}
	var hist []porcupine.Operation
	clock := int64(0)
	note := func(who int, m *wire.Request, call int64, rep *wire.Reply) {
		clock++
		out := treeOut{errno: errno.Code(rep.Errno)}
		if rep.Target != nil {
			out.ino, out.nlink = rep.Target.Ino, rep.Target.Attr.Nlink
		}
		if rep.Far != nil {
			out.ino = rep.Far.Ino
		}
		if m.Op == wire.OpReaddir {
			var l []string
			for _, e := range rep.Entries {
				l = append(l, fmt.Sprintf("%s:%x", e.Name, uint64(e.Ino)))
			}
			sort.Strings(l)
			if out.list = strings.Join(l, " "); !rep.End {
				out.list = "?"
			}
		}
		hist = append(hist, porcupine.Operation{ClientId: who, Input: m, Call: call, Output: out, Return: clock})
	}
	dirs, files := []wire.Ino{}, []wire.Ino{}
	for i, n := range []string{"a", "b", "c"} {
		m := &wire.Request{Op: wire.OpMkdir, Ino: root, Name: n, Mode: 0o755}
		clock++
		rep := us[0].must(m)
		note(0, m, clock, rep)
		d := rep.Target.Ino
		dirs = append(dirs, d)
		if i > 0 {
			us[0].pin(d, i)
		}
	}
	deaths := rk.rng.Intn(6)
	rk.crash = func(int) bool {
		if deaths == 0 || rk.rng.Intn(60) > 0 {
			return false
		}
		w := rk.w[rk.rng.Intn(len(rk.w))]
		if w.dead {
			return false
		}
		deaths--
		w.crash()
		return true
	}
	defer func() {
		if t.Failed() {
			for _, l := range rk.log[max(0, len(rk.log)-60):] {
				t.Log(l)
			}
		}
	}()
	pick := func(l []wire.Ino) wire.Ino { return l[rk.rng.Intn(len(l))] }
	few := 1 + rk.rng.Intn(3)
	name := func() string { return fmt.Sprint("n", rk.rng.Intn(few)) }
	busy := func() (n int) {
		for i, x := range us {
			if x.m == nil {
				continue
			}
			rep := x.look()
			if rep == nil {
				n++
				continue
			}
			m := x.m
			x.m = nil
			if m.Op == wire.OpSetxattr {
				if e := errno.Code(rep.Errno); e != ok && e != eBUSY && e != eSTALE && e != eNOENT { // of one that was removed
					t.Fatalf("pin: errno %d", e)
				}
				continue
			}
			note(i, m, x.call, rep)
			if rep.Errno == 0 && (m.Op == wire.OpCreate || m.Op == wire.OpMkdir) && rep.Target != nil {
				x.at[rep.Target.Ino] = x.at[m.Ino]
				if m.Op == wire.OpMkdir {
					dirs = append(dirs, rep.Target.Ino)
				} else {
					files = append(files, rep.Target.Ino)
				}
			}
		}
		return n
	}
	haste := 5 + rk.rng.Intn(60)
	for begun := 0; begun < 50; {
		x := us[rk.rng.Intn(len(us))]
		if x.m == nil {
			m := &wire.Request{Ino: pick(dirs), Name: name(), Mode: 0o644}
			switch n := rk.rng.Intn(16); {
			case n < 3:
				m.Op, m.OpenFlags = wire.OpCreate, oEXCL
			case n == 3:
				m.Op = wire.OpMkdir
			case n == 4:
				m.Op = wire.OpLookup
			case n == 5:
				m.Op = wire.OpUnlink
			case n == 6:
				m.Op = wire.OpRmdir
			case n == 7:
				m.Op, m.Name, m.Max = wire.OpReaddir, "", 100
			case n == 8:
				m = &wire.Request{Op: wire.OpSetxattr, Ino: pick(dirs), Xname: pinXattr, Xval: fmt.Append(nil, rk.rng.Intn(4)-1)}
			case n < 11 && len(files) > 0:
				m.Op, m.Other = wire.OpLink, pick(files)
			case n == 11 && len(files) > 0:
				m = &wire.Request{Op: wire.OpGetattr, Ino: pick(files), Mask: wire.MaskAll}
			default:
				m.Op, m.NewDir, m.NewName = wire.OpRename, pick(dirs), name()
				m.RenameFlags = []uint32{0, 0, 0, wire.RenameExchange, wire.RenameNoReplace}[rk.rng.Intn(5)]
			}
			clock++
			x.m, x.call, x.c, x.hops = m, clock, nil, 0
			begun++
		}
		for k := rk.rng.Intn(haste); k > 0; k-- {
			if !rk.progress() {
				rk.w[0].tick(100e6)
			}
			busy()
		}
	}
	for ticks := 0; busy() > 0; {
		if !rk.progress() {
			rk.w[0].tick(100e6)
			if ticks++; ticks > 300 {
				for _, w := range rk.w {
					t.Logf("mds.%d: %s", w.cfg.Rank, w.dump())
				}
				t.Fatal("nothing moves any more")
			}
		}
	}
	rk.crash = nil
	rk.rest()
	if illegal := func(h []porcupine.Operation) bool {
		return porcupine.CheckOperationsTimeout(treeModel, h, 200*time.Millisecond) == porcupine.Illegal
	}; illegal(hist) {
		// The shortest beginning that has no order, and of that what can go without.
		sort.Slice(hist, func(i, j int) bool { return hist[i].Return < hist[j].Return })
		for n := range hist {
			if h := hist[:n+1]; illegal(h) && !slices.ContainsFunc(hist[n+1:], func(o porcupine.Operation) bool { return o.Call < h[n].Return }) {
				hist = h
				break
			}
		}
		for i := len(hist) - 1; i >= 0; i-- {
			q, a := hist[i].Input.(*wire.Request), hist[i].Output.(treeOut)
			if a.errno != ok || q.Op == wire.OpLookup || q.Op == wire.OpReaddir || q.Op == wire.OpGetattr {
				if h := slices.Delete(slices.Clone(hist), i, i+1); illegal(h) {
					hist = h
				}
			}
		}
		sort.Slice(hist, func(i, j int) bool { return hist[i].Call < hist[j].Call })
		var b strings.Builder
		for _, h := range hist {
			fmt.Fprintf(&b, "u%d [%d,%d] %s\n", h.ClientId, h.Call, h.Return, tell(h.Input.(*wire.Request), h.Output.(treeOut)))
		}
		t.Fatalf("no order explains the answers:\n%s", b.String())
	}
	(&pactWorld{rk: rk}).sound("at rest")
}

// tell is a request and its answer for people.
func tell(q *wire.Request, a treeOut) string {
	s := fmt.Sprintf("%v %x/%s", q.Op, uint64(q.Ino), q.Name)
	switch q.Op {
	case wire.OpLink:
		s += fmt.Sprintf(" of %x", uint64(q.Other))
	case wire.OpRename:
		s += fmt.Sprintf(" to %x/%s flags %d", uint64(q.NewDir), q.NewName, q.RenameFlags)
	}
	if a.errno != ok {
		return s + fmt.Sprintf(": errno %d", a.errno)
	}
	return s + fmt.Sprintf(": %x ×%d %s", uint64(a.ino), a.nlink, a.list)
}
