package cut

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/wire"
)

// modelRank has a real Lock and lock engine. Its writers and one update are modelled.
type modelRank struct {
	isnap    Lock
	update   locker.LockSet
	up, down []locker.Msg // on their way to rank 0, and from it
	progress
}

// progress is how far a rank has come.
type progress struct {
	frozen, drained, thawed, timedOut bool
	requested, updated                bool
}

func (*modelRank) Reissue(locker.Object)                             {}
func (*modelRank) Wake(*locker.LockSet)                              {}
func (*modelRank) Pin(locker.Object, int)                            {}
func (*modelRank) Absorb(*locker.Lock) bool                          { return true }
func (*modelRank) Base(*locker.Lock)                                 {}
func (r *modelRank) Tell(to wire.Rank, _ *locker.Lock, m locker.Msg) { r.isnap.Tell(to, m) }

// follow ends a step as Participant.followLock does.
func (r *modelRank) follow() {
	r.isnap.engine.Settle()
	r.frozen = r.frozen || !r.isnap.open()
	if !r.thawed && (r.timedOut || r.frozen && r.isnap.open()) {
		r.thawed = true
		r.isnap.abandon()
		r.isnap.engine.Settle()
	}
}

func (r *modelRank) mayUpdate() bool { return r.update.Holds(r.isnap.lock(), locker.Rd) }

// model is one state of a cut. A message may stay in its queue until a timeout, which models its loss.
type model struct {
	ranks [3]modelRank
	err   error
}

type move struct {
	name string
	rank int
	do   func()
}

func newModel() *model {
	w := &model{}
	for i := range w.ranks {
		r := &w.ranks[i]
		r.isnap = Lock{engine: locker.New(r), root: 1, send: func(to wire.Rank, m locker.Msg) {
			if to == 0 {
				r.up = append(r.up, m)
			} else {
				w.ranks[to].down = append(w.ranks[to].down, m)
			}
		}}
		r.update.Owner = locker.Owner{Client: 1, Req: 1}
		r.isnap.init(wire.Rank(i), []wire.Rank{0, 1, 2})
	}
	return w
}

func (w *model) deliver(queue *[]locker.Msg, from int, to *modelRank) {
	m := (*queue)[0]
	*queue = (*queue)[1:]
	if !to.thawed {
		w.err = to.isnap.engine.Receive(to.isnap.lock(), wire.Rank(from), m)
	}
}

func (w *model) moves() (list []move) {
	for i := range w.ranks {
		r, l := &w.ranks[i], &w.ranks[i].isnap
		add := func(name string, possible bool, do func()) {
			if possible {
				list = append(list, move{name, i, do})
			}
		}
		add("xlock", i == 0 && !r.frozen && !r.thawed, l.requestXlock)
		add("unlock", l.xlocked(), func() { l.leader.Release(l.engine) })
		add("receive", len(r.down) > 0, func() { w.deliver(&r.down, 0, r) })
		add("answer", len(r.up) > 0, func() { w.deliver(&r.up, i, &w.ranks[0]) })
		add("timeout", !r.thawed, func() { r.timedOut = true })
		add("drain", r.frozen && !r.drained && !r.thawed, func() {
			r.drained = true
			l.writers.Release(l.engine)
		})
		add("request", r.frozen && !r.requested && !r.thawed, func() {
			r.requested = true
			r.update.Rd(l.lock())
			r.update.Acquire(l.engine)
		})
		add("update", r.mayUpdate(), func() {
			r.updated = true
			r.update.Release(l.engine)
		})
	}
	return list
}

// check applies to every state. A rank that has timed out is exempt from SN1, because it fails the cut.
func (w *model) check() error {
	err, timedOut, thawed := w.err, false, true
	for i := range w.ranks {
		r := &w.ranks[i]
		switch {
		case w.ranks[0].isnap.xlocked() && !r.timedOut && (!r.drained || r.thawed):
			return fmt.Errorf("SN1: rank %d has writers during the xlock", i)
		case r.mayUpdate() && !r.thawed:
			return fmt.Errorf("SN6: an update passes the freeze of rank %d", i)
		case r.thawed && r.requested && !r.updated && !r.mayUpdate():
			return fmt.Errorf("SN8: an update still waits after the thaw of rank %d", i)
		}
		err, timedOut, thawed = errors.Join(err, locker.Check(&r.isnap)), timedOut || r.timedOut, thawed && r.thawed
	}
	advances := func(m move) bool { return m.name != "timeout" && m.name != "request" }
	if !timedOut && !thawed && !slices.ContainsFunc(w.moves(), advances) {
		return errors.New("V1: only a timeout can end the cut")
	}
	return err
}

func (w *model) key() (key string) {
	for i := range w.ranks {
		r := &w.ranks[i]
		key += fmt.Sprintf("%v %d %d %v\n", r.isnap.lock().Describe(), r.up, r.down, r.progress)
	}
	return key
}

// explore visits all states breadth first. Locks cannot be copied, so it replays the path to each.
func explore(seedBug func(*model)) (states int, rows []string, _ error) {
	seen := map[string]bool{}
	for queue := [][]int{nil}; len(queue) > 0; queue = queue[1:] {
		w := newModel()
		seedBug(w)
		var trace []string
		for _, choice := range queue[0] {
			m := w.moves()[choice]
			m.do()
			w.ranks[m.rank].follow()
			w.ranks[0].follow()
			trace = append(trace, fmt.Sprint(m.name, m.rank))
		}
		if err := w.check(); err != nil {
			return 0, nil, fmt.Errorf("%w, after %v", err, trace)
		}
		if key := w.key(); !seen[key] {
			seen[key] = true
			rows = append(rows, w.ranks[0].isnap.lock().State(), w.ranks[1].isnap.lock().State())
			for choice := range w.moves() {
				queue = append(queue, append(slices.Clone(queue[0]), choice))
			}
		}
	}
	slices.Sort(rows)
	return len(seen), slices.Compact(rows), nil
}

func TestExploreISnap(t *testing.T) {
	states, rows, err := explore(func(*model) {})
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("%d states, in the rows %q", states, rows)
}

func TestExploreISnapCatchesSeededBugs(t *testing.T) {
	for _, c := range []struct {
		name, rule string
		seed       func(*model)
	}{
		{"a replica is forgotten", "SN1", func(w *model) { w.ranks[0].isnap.replicas = []wire.Rank{1} }},
		{"writers hold no rdlock", "SN1", func(w *model) { w.ranks[1].isnap.writers.Release(w.ranks[1].isnap.engine) }},
		{"a replica never answers", "V1", func(w *model) { w.ranks[1].isnap.send = func(wire.Rank, locker.Msg) {} }},
	} {
		if _, _, err := explore(c.seed); err == nil || !strings.HasPrefix(err.Error(), c.rule) {
			t.Errorf("%s: got %v, want a violation of %s", c.name, err, c.rule)
		}
	}
}
