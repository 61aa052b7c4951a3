package recall

import (
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/base/sessiontable"
	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/mds/internal/mdlog"
	"github.com/capstan-fs/capstan/mds/internal/output"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/wire"
)

// pressure is a cache with that many caps in excess.
type pressure int

func (pressure) Used() int64       { return 0 }
func (pressure) Limit() int64      { return 100 }
func (pressure) NumCaps() int      { return 1000 }
func (pressure) Overflowing() bool { return false }
func (p pressure) ExcessCaps() int { return int(p) }

// newRecaller returns the ids of the recalled sessions through sent.
func newRecaller(excess int, sent *[]uint64, capsPerSession ...int) *Recaller {
	e := &env.Env{Now: 1, State: clustermap.RankActive}
	out := output.NewClients(&mdlog.Log{}, 0, func(s *sessions.Session, _ output.Message) { *sent = append(*sent, s.ID()) })
	table := sessions.NewTable(out, sessions.Deps{Env: e})
	for i, n := range capsPerSession {
		s := table.Add(wire.Instance{Nonce: uint64(i + 1)}, "", sessiontable.Open)
		for range n {
			s.Caps.Add(&caps.Record{})
		}
	}
	return &Recaller{Env: e, Cache: pressure(excess), Sessions: table}
}

func TestLargestSessionsAreRecalledFirst(t *testing.T) {
	var sent []uint64
	newRecaller(250, &sent, 200, 150, 300).Run(false)
	if !slices.Equal(sent, []uint64{3, 1}) {
		t.Errorf("recalled %v", sent)
	}
}

func TestCapsBeyondTheRecoveryBudgetAreRecalled(t *testing.T) {
	for limit, want := range map[int][]uint64{1000: nil, 900: {2}} {
		var sent []uint64
		r := newRecaller(0, &sent, 300, 700)
		r.MaxTotal = limit
		r.Run(false)
		if !slices.Equal(sent, want) {
			t.Errorf("limit %d: recalled %v", limit, sent)
		}
	}
}

func TestRecallIsThrottled(t *testing.T) {
	var sent []uint64
	r := newRecaller(0, &sent, 2*maxStep)
	fast := r.Sessions.Get(1)
	for range 10 {
		fast.Released += r.ask(fast, 1e6)
	}
	sent, warned := nil, 0
	r = newRecaller(10, &sent, 200)
	r.Env.Log = func(env.Level, string, ...any) { warned++ }
	for ; r.Env.Now < 100e9; r.Env.Now += IntervalNs {
		r.Run(false)
	}
	if fast.Released != sessionLimit || len(sent) < 20 || len(sent) > 40 || warned != 1 {
		t.Errorf("%d caps at once; %d recalls and %d warnings for a deaf client", fast.Released, len(sent), warned)
	}
}
