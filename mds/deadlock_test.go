package mds

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/mds/filelock"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/wire"
)

// process is one owner of fcntl locks, which does one thing at a time.
type process struct {
	name  string
	u     *user
	owner uint64
	has   []*lockCall
	waits *lockCall
	asked wire.Ino // what it waits for, or has waited for
	ring  string   // the circle that it was last seen in, while it waits
	calls int      // tells its requests apart; their tids may repeat at another rank
}

func (p *process) String() string { return p.name }

// lock asks for a file; whether it has it shows later.
func (p *process) lock(ino wire.Ino) *lockCall {
	l := p.u.lock(ino, p.owner, false)
	l.may = true
	p.waits, p.asked, p.ring, p.calls = l, ino, "", p.calls+1
	return l
}

// look takes in what it was answered: 0, or the errno of what it waited for.
func (p *process) look() errno.Code {
	l := p.waits
	if l == nil {
		return ok
	}
	if l.look(); l.granted {
		p.has, p.waits = append(p.has, l), nil
	} else if l.errno != 0 {
		p.waits = nil
	}
	return l.errno
}

func (p *process) unlock(ino wire.Ino) {
	i := slices.IndexFunc(p.has, func(l *lockCall) bool { return l.ino == ino })
	p.has[i].unlock()
	p.has = slices.Delete(p.has, i, i+1)
}

// lockRanks are ranks with a file at each, and processes.
type lockRanks struct {
	*ranks
	files []wire.Ino
	ps    []*process
	over  map[string]*process // circles that have ended, and by whose refusal
	done  int
}

func newLockRanks(t *testing.T, seed int64, ranks, procs int) *lockRanks {
	lr := &lockRanks{ranks: newRanks(t, seed, ranks), over: map[string]*process{}}
	us := []*user{lr.user(), lr.user()}
	for i := range ranks {
		d := us[0].mkdir(root, fmt.Sprint("d", i))
		lr.files = append(lr.files, us[0].create(d, "f"))
		if rep := us[0].pin(d, i); rep.Errno != 0 {
			t.Fatalf("pin: errno %d", rep.Errno)
		}
		us[0].at[lr.files[i]], us[1].at[lr.files[i]] = wire.Rank(i), wire.Rank(i)
	}
	for i := range procs {
		lr.ps = append(lr.ps, &process{name: fmt.Sprint("p", i), u: us[i%2], owner: uint64(i/2 + 1)})
	}
	lr.rest()
	return lr
}

// pass lets time pass until something is true, and says how long that took.
func (lr *lockRanks) pass(most int64, until func() bool) int64 {
	const step = 50e6
	for t := int64(0); ; t += step {
		for lr.progress() {
			lr.see()
		}
		if lr.see(); until() || t >= most {
			return t
		}
		lr.w[0].tick(step)
		lr.see()
	}
}

// see judges what the ranks have done: who is refused was in a circle, from which nobody else is refused.
func (lr *lockRanks) see() {
	lr.t.Helper()
	for _, p := range lr.ps {
		if e := p.look(); e == eDEADLK {
			if p.ring == "" && !lr.wouldClose(p) {
				lr.t.Fatalf("%v gets EDEADLK, and was in no circle", p)
			}
			if q := lr.over[p.ring]; q != nil && p.ring != "" {
				lr.t.Fatalf("%v gets EDEADLK for the circle %s, which ended with %v", p, p.ring, q)
			}
			lr.over[p.ring] = p
			lr.done++
		} else if e != ok && e != eINTR {
			lr.t.Fatalf("%v: errno %d", p, e)
		}
	}
	for _, p := range lr.ps {
		if c := lr.circleOf(p); c != "" {
			p.ring = c
		}
	}
}

// holder is who has a file, by what the ranks say.
func (lr *lockRanks) holder(ino wire.Ino) *process {
	for _, w := range lr.w {
		if in := w.r.cache.Inode(ino); !w.dead && in != nil && in.File() != nil && in.File().Locks != nil {
			for _, h := range in.File().Locks.Held(false) {
				return lr.process(h.Owner)
			}
		}
	}
	return nil
}

func (lr *lockRanks) process(o filelock.Owner) *process {
	i := slices.IndexFunc(lr.ps, func(p *process) bool { return uint64(p.u.c[0].key) == o.Client && p.owner == o.Token })
	return lr.ps[i]
}

// queued reports whether a rank knows that p waits.
func (lr *lockRanks) queued(p *process) bool {
	for _, w := range lr.w {
		if in := w.r.cache.Inode(p.waits.ino); !w.dead && in != nil && in.File() != nil && in.File().Locks != nil {
			for _, x := range in.File().Locks.Waiting(false) {
				if lr.process(x.Owner) == p {
					return true
				}
			}
		}
	}
	return false
}

// circleOf names the circle that p waits in, "" when it is in none.
func (lr *lockRanks) circleOf(p *process) string {
	var names []string
	for at := p; at != nil && at.waits != nil && lr.queued(at); {
		names = append(names, fmt.Sprintf("%v waits for %v(%d)", at, at.waits.ino, at.calls))
		if at = lr.holder(at.waits.ino); at == p {
			slices.Sort(names)
			return strings.Join(names, ", ")
		}
		if len(names) > len(lr.ps) {
			break // it waits for a circle that it is not in
		}
	}
	return ""
}

// wouldClose: what p asked for and was refused would have closed a circle within one rank.
func (lr *lockRanks) wouldClose(p *process) bool {
	for at, n := lr.holder(p.asked), 0; at != nil && n <= len(lr.ps); n++ {
		if at == p {
			return true
		}
		if at.waits == nil {
			return false
		}
		at = lr.holder(at.waits.ino)
	}
	return false
}

// Each process holds the file of one rank and wants that of the next. Whoever asks last is refused, in every order; the others get what
// they wait for when it gives back what it has. The search finds the circle as well when a rank fails over or a file is handed over
// before it has looked.
func TestACircleOverRanksIsRefused(t *testing.T) {
	t.Parallel()
	for _, meanwhile := range []string{"", "a rank dies", "a file is handed over"} {
		for _, order := range [][]int{{0, 1}, {1, 0}, {0, 1, 2}, {0, 2, 1}, {1, 0, 2}, {1, 2, 0}, {2, 0, 1}, {2, 1, 0}} {
			for seed := range int64(3) {
				t.Run(fmt.Sprint(order, meanwhile, seed), func(t *testing.T) { playCircle(t, seed+1, order, meanwhile) })
			}
		}
	}
}

func playCircle(t *testing.T, seed int64, order []int, meanwhile string) {
	n := len(order)
	lr := newLockRanks(t, seed, n, n)
	for i, p := range lr.ps {
		p.lock(lr.files[i])
	}
	lr.pass(0, func() bool { return true })
	for k, i := range order {
		if lr.ps[i].waits != nil {
			t.Fatalf("%v has not got its file", lr.ps[i])
		}
		lr.ps[i].lock(lr.files[(i+1)%n])
		if k < n-1 {
			lr.pass(1e9, func() bool { return false })
		}
	}
	if lr.done > 0 {
		t.Fatal("somebody is refused before there is a circle")
	}
	switch meanwhile {
	case "a rank dies":
		lr.pass(0, func() bool { return true })
		lr.w[order[0]].crash()
	case "a file is handed over":
		lr.pass(0, func() bool { return true })
		lr.ps[0].u.pin(lr.ps[0].u.lookup(root, fmt.Sprint("d", order[0])), order[1])
	}
	lr.pass(30e9, func() bool { return lr.done > 0 })
	lr.pass(10e9, func() bool { return false })
	at := slices.IndexFunc(lr.ps, func(p *process) bool { return p.waits == nil })
	if lr.done != 1 || at < 0 {
		t.Fatalf("%d are refused: %v", lr.done, lr.circleOf(lr.ps[0]))
	}
	if last := order[n-1]; at != last && meanwhile == "" {
		t.Fatalf("p%d is refused, p%d came last", at, last)
	}
	for k := range n - 1 { // each gives back what it has, and the one before has waited for just that
		i := (at - k + n) % n
		lr.ps[i].unlock(lr.files[i])
		lr.pass(0, func() bool { return true })
		if before := lr.ps[(i-1+n)%n]; before.waits != nil {
			t.Fatalf("%v still waits", before)
		}
	}
}

// flock(2) has no such search, on one machine either.
func TestACircleOfFlocksStays(t *testing.T) {
	lr := newLockRanks(t, 1, 2, 2)
	var calls []*lockCall
	for _, i := range []int{0, 1, 1, 0} {
		calls = append(calls, lr.ps[len(calls)%2].u.lock(lr.files[i], 9, true))
		lr.rest()
	}
	lockers(calls).look()
	if !calls[0].granted || !calls[1].granted || calls[2].granted || calls[3].granted {
		t.Fatal("they do not wait for each other")
	}
}

// Processes take files of three ranks and give them back at random, are interrupted, files go from rank to rank, ranks die. Who
// is refused was in a circle, one of each; and when the faults end no circle is left.
func TestCirclesOverRanksAtRandom(t *testing.T) {
	t.Parallel()
	seeds := int64(30)
	if n, err := strconv.Atoi(os.Getenv("CAPSTAN_SEEDS")); err == nil {
		seeds = int64(n)
	}
	refused := 0
	for seed := int64(1); seed <= seeds; seed++ {
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) { refused += playLocks(t, seed) })
	}
	if refused < int(seeds) {
		t.Errorf("only %d were refused", refused)
	}
}

func playLocks(t *testing.T, seed int64) int {
	lr := newLockRanks(t, seed, 3, 5)
	for range 60 {
		p := lr.ps[lr.rng.Intn(len(lr.ps))]
		f := lr.files[lr.rng.Intn(len(lr.files))]
		switch n := lr.rng.Intn(12); {
		case n < 8 && p.waits == nil && !slices.ContainsFunc(p.has, func(l *lockCall) bool { return l.ino == f }):
			p.lock(f)
		case n < 9 && p.waits == nil && len(p.has) > 0:
			p.unlock(p.has[0].ino)
		case n == 9 && p.waits != nil: // a signal
			p.u.c[p.waits.at].post(0, &wire.LockCancel{Tid: p.waits.tid, Ino: p.waits.ino, Lock: p.waits.lock})
		case n == 10 && seed%3 == 1:
			d := lr.ps[0].u.lookup(root, fmt.Sprint("d", lr.rng.Intn(3)))
			lr.ps[0].u.pin(d, lr.rng.Intn(3))
		case n == 11 && seed%3 == 2:
			if w := lr.w[lr.rng.Intn(3)]; !w.dead {
				w.crash()
			}
		}
		lr.pass(int64(lr.rng.Intn(8))*100e6, func() bool { return false })
	}
	lr.pass(15e9, func() bool { return !slices.ContainsFunc(lr.ps, func(p *process) bool { return lr.circleOf(p) != "" }) })
	for _, p := range lr.ps {
		if c := lr.circleOf(p); c != "" {
			t.Errorf("a circle is left: %s", c)
		}
	}
	return lr.done
}
