package mdsim

import (
	"fmt"
	"io"
	"math/rand/v2"
	"runtime/debug"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/base/agenda"
	"github.com/capstan-fs/capstan/internal/base/wrong"
	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

// Options of a run. Everything else is drawn from Seed, the class of run too.
type Options struct {
	Seed    uint64
	Class   string // of classes; "": Seed decides
	Faults  mds.Fault
	Wrong   wrong.Set // bugs that test suites are scored by (internal/base/wrong)
	NoLease bool      // daemons answer whether their lease holds or not (rule LS)
	Walk    bool      // the ranks walk their own invariants after every step: several times slower
	MaxWork int       // of a step; 0: mds.MaxStepWork
	Verbose func(format string, args ...any)
	Result  *Result   // filled in when not nil
	Trace   io.Writer // gets every effect of every rank when not nil

	// BeforeStep, if set, gets a rank before each of its steps.
	BeforeStep func(*mds.Rank)
	Owners     bool // usage is also counted by owner
	Loans      bool // clients use read replicas
	Snapshots  bool // clients also take and delete snapshots

	// ObjectErrors is the share of the ranks' operations, on any object but a journal's, that fail with EIO.
	ObjectErrors float64
}

const (
	ms     = int64(1e6)
	second = int64(1e9)
)

// World is one run.
type World struct {
	opt    Options
	rng    *rand.Rand
	fate   *rand.Rand // of what was thought of later: known seeds stay what they were
	now    int64
	queue  agenda.Agenda[func()]
	nonce  uint64
	err    error
	healed bool

	plan
	store   store
	mon     *monitors
	daemons []*daemon
	clients []*client

	history  []*record
	ticks    int64
	lastMark uint32
	held     map[wire.Ino]holder // file locks
	born     map[uint32]wire.Ino // by the mark that its maker gave it
	marks    map[wire.Ino]uint32
	res      Result
	snaps    snapshots
}

func (w *World) after(d int64, do func()) { w.at(w.now+d, do) }

func (w *World) at(t int64, do func()) {
	w.queue.Add(max(t, w.now), do)
}

func (w *World) between(a, b int64) int64 {
	if b <= a {
		return a
	}
	return a + w.rng.Int64N(b-a)
}

func (w *World) dice(p float64) bool { return p > 0 && w.rng.Float64() < p }

func (w *World) fail(format string, args ...any) {
	if w.err == nil {
		w.err = fmt.Errorf("t=%.3fs: %s", float64(w.now)/1e9, fmt.Sprintf(format, args...))
	}
}

// say tells what happens, to who asks for it.
func (w *World) say(format string, args ...any) {
	if w.opt.Verbose != nil {
		w.opt.Verbose("%9.4f %s", float64(w.now)/1e9, fmt.Sprintf(format, args...))
	}
}

// run lets things happen until cond holds, for at most limit ns; false: it did not come to that.
func (w *World) run(limit int64, cond func() bool) bool {
	for end := w.now + limit; w.err == nil; {
		if cond != nil && cond() {
			return true
		}
		if w.queue.Next() > end {
			w.now = end
			return cond == nil
		}
		at, do := w.queue.Take()
		w.now = at
		w.res.Print = w.res.Print*1099511628211 ^ uint64(at)
		do()
	}
	return false
}

// lane carries messages one way, in order, until one of its ends dies. What was on its way then may
// arrive in part.
type lane struct {
	last int64
	cut  int64 // what arrives later is lost; 0: open
}

func (w *World) send(l *lane, do func()) {
	l.last = max(l.last, w.now+w.latency())
	w.at(l.last, func() {
		if l.cut == 0 || w.now <= l.cut {
			do()
		}
	})
}

// sever ends a lane.
func (w *World) sever(l *lane) {
	if l.cut == 0 {
		l.cut = w.now + w.between(0, 2*ms)
	}
}

func (w *World) latency() int64 {
	if w.dice(w.lateMsg) {
		return w.between(ms, 60*ms)
	}
	return w.between(20_000, 400_000)
}

// through sends a message through the codec: nobody shares memory, and what is sent can be encoded.
func (w *World) through(m wire.Message) wire.Message {
	b, err := wire.Append(nil, m)
	if err == nil {
		m, err = wire.Decode(m.WireType(), b)
	}
	if err != nil {
		w.fail("%T cannot be sent: %v", m, err)
	}
	return m
}

// Run plays a seed.
func Run(opt Options) (err error) {
	w := &World{opt: opt, rng: rand.New(rand.NewPCG(opt.Seed, 20)), fate: rand.New(rand.NewPCG(opt.Seed, 21)), now: second, held: map[wire.Ino]holder{}, born: map[uint32]wire.Ino{}, marks: map[wire.Ino]uint32{}}
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("t=%.3fs: panic: %v\n%s", float64(w.now)/1e9, p, where(debug.Stack()))
		}
		w.res.Runs, w.res.Virtual = 1, w.now
		if opt.Result != nil {
			*opt.Result = w.res
		}
	}()
	w.drawPlan()
	w.store = newStore(w)
	w.begin()
	w.work()
	w.settle()
	return w.err
}

// where leaves of a stack the lines that are ours.
func where(stack []byte) string {
	var out []string
	for _, l := range strings.Split(string(stack), "\n") {
		i := max(strings.Index(l, "/mds/"), strings.Index(l, "/mdsim/"), strings.Index(l, "/wire/"), strings.Index(l, "/locker/"))
		if f, _, ours := strings.Cut(l, " +0x"); ours && i > 0 && strings.HasPrefix(l, "\t") && len(out) < 14 {
			out = append(out, f[i+1:])
		}
	}
	return strings.Join(out, "\n")
}

// holder is the daemon that has a rank by the monitors' newest map; nil: none.
func (w *World) holder(r wire.Rank) *daemon {
	inst := w.mon.state.FS.Ranks[r].Daemon.Instance
	for _, d := range w.daemons {
		if d.inst == inst && d.core != nil {
			return d
		}
	}
	return nil
}

// ranks are the numbers of those that there are, in order.
func ranksOf(f *clustermap.FSMap) (out []wire.Rank) {
	for r := range f.Ranks {
		if f.Wanted(r) {
			out = append(out, r)
		}
	}
	slices.Sort(out)
	return out
}
