package mds

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"

	"github.com/capstan-fs/capstan/mds/balancer"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/wire"
)

// Balancing (docs/internals/balancer.md). Every rank tells rank 0 what it has to do; rank 0 decides (mds/balancer) and asks
// the owner of a directory to hand it over (handover.go). A rank that was not active for long enough says
// nothing, so that it is not taken for an idle one, and without the word of all ranks nothing is moved. What the
// balancer remembers is lost with rank 0's life; its successor looks for a while before it does anything.

// decider is the rank that decides.
const decider wire.Rank = 0

// balance is what a rank knows of it.
type balance struct {
	due    timer.Timer // next report
	active int64       // since when the rank is, 0: it is not

	leaving int      // hand-overs that the balancer wants and that are under way …
	queue   []func() // … and the next ones

	// At the decider:
	b     *balancer.Balancer
	heard map[wire.Rank]heardLoad
}

type heardLoad struct {
	at   int64
	load *wire.RankLoad
}

const (
	warmUp = 3 // half-lives after a start, until what is reported is what there is to do
	stale  = 3 // half-lives after which a report does not count any more
)

// tendBalance reports, and decides, when it is time.
func (r *Rank) tendBalance() {
	if r.env.Now < r.bal.due.At() || r.env.State != stateActive {
		return
	}
	b, long := &r.bal, r.cfg.BalanceNs
	r.env.Timers.Set(&b.due, r.env.Now+long)
	if b.active == 0 {
		b.active = r.env.Now
	}
	if !r.env.Several() {
		r.heat.Hottest(r.env.Now, 0) // it forgets what has cooled
		return
	}
	if r.env.Now-b.active < warmUp*long {
		return
	}
	m := r.loadReport()
	if r.cfg.Rank != decider {
		r.peers.Send(decider, 0, m)
		return
	}
	r.onRankLoad(decider, m)
	r.decide()
	r.settle() // hand-overs of our own begin
}

// loadReport is what this rank has to do.
func (r *Rank) loadReport() *wire.RankLoad {
	list := r.heat.Hottest(r.env.Now, wire.MaxLoadDirs)
	all, changes := r.heat.Total(r.env.Now)
	m := &wire.RankLoad{Load: uint64(all * 1e6), Changes: uint64(changes * 1e6), Dirs: make([]wire.DirLoad, 0, len(list))}
	for _, ino := range list {
		d := r.cache.Inode(ino).Dir()
		if d.Inode() == r.root {
			continue
		}
		own, below := r.heat.Of(&d.Load)
		l := wire.DirLoad{Ino: d.Inode().Ino(), Path: r.replicas.Ancestors.Path(d.Inode()), Load: uint64(below * 1e6), Own: uint64(own * 1e6), Users: r.heat.Clients(&d.Load),
			Names: d.Header.RFiles + d.Header.RSubdirs, Stays: r.mustStay(d.Inode())}
		if up := d.Inode().Parent(); up != nil && !wire.ValidName(d.Inode().Primary().Name()) { // a part of the directory above, which clients see as one
			if i := slices.IndexFunc(m.Dirs, func(x wire.DirLoad) bool { return x.Ino == up.Ino() }); i >= 0 {
				m.Dirs[i].Own += l.Own
			}
			continue
		}
		for at := d.Inode().Parent(); at != nil && l.Up == 0; at = at.Parent() {
			if at != r.root && slices.Contains(list, at.Ino()) {
				l.Up = at.Ino()
			}
		}
		m.Dirs = append(m.Dirs, l)
	}
	return m
}

// mustStay says why the balancer may not move a directory: a person's word goes first.
func (r *Rank) mustStay(in *cache.Inode) string {
	if r.exports[in.Ino()] != nil {
		return "it is on its way already"
	}
	if r.subtrees.FragRow(in) != nil {
		return "it is a part of a directory that ranks have together"
	}
	if d := in.Dir(); d != nil && d.ForeignFrags() > 0 && 2*d.ForeignFrags() >= len(d.Frags()) { // else parts have come home to be divided
		return "ranks have its names together"
	}
	for at := in; at != nil; at = at.Parent() {
		if why := r.ruled(at); why != "" {
			return why
		}
		switch {
		case at.Rec.ExportPin() == 0:
		case at == in:
			return fmt.Sprintf("it is pinned to rank %d", at.Rec.ExportPin()-1)
		default:
			return fmt.Sprintf("%s above it is pinned to rank %d", r.replicas.Ancestors.Path(at), at.Rec.ExportPin()-1)
		}
	}
	return ""
}

// aboutLoad takes what ranks say of load. Who is not active says nothing: the next report will be as good.
func (r *Rank) aboutLoad(ev *Event) bool {
	active := r.env.State == stateActive
	switch m := ev.Msg.(type) {
	case *wire.RankLoad:
		if active && r.cfg.Rank == decider {
			r.onRankLoad(ev.Rank, m)
		}
	case *wire.MoveDir:
		if active && (m.Rule || ev.Rank == decider) {
			r.onMoveDir(ev.Rank, m)
		}
	case *wire.SpreadDir:
		if active && ev.Rank == decider {
			r.onSpreadDir(ev.Rank, m)
		}
	case *wire.MoveEnded:
		if active && r.spread.Current() == m.Ino {
			r.placed(m.Ino, 0, errno.Code(m.Errno))
		} else if active && r.bal.b != nil {
			r.onMoveEnded(m)
		}
	default:
		return false
	}
	return true
}

// onRankLoad keeps what a rank has said last.
func (r *Rank) onRankLoad(from wire.Rank, m *wire.RankLoad) {
	if r.bal.heard == nil {
		r.bal.heard = map[wire.Rank]heardLoad{}
	}
	r.bal.heard[from] = heardLoad{r.env.Now, m}
}

// loads are the reports of all ranks, in order, but for those that are to stop, which hand over what they have by
// themselves; blocked says why nothing may be decided by them.
func (r *Rank) loads() (list []balancer.Rank, blocked string) {
	for n := range wire.Rank(min(r.env.FSMap.MaxRanks, wire.MaxRanks)) {
		in, there := r.env.FSMap.Ranks[n]
		h, heard := r.bal.heard[n]
		fresh := heard && r.env.Now-h.at <= stale*r.cfg.BalanceNs
		why := ""
		switch {
		case !there || in.State != stateActive:
			why = fmt.Sprintf("rank %d is not active", n)
		case !fresh:
			why = fmt.Sprintf("rank %d has not said what it has to do since it became active", n)
		}
		if blocked == "" && why != "" {
			blocked = why + ": nothing is moved until then"
		}
		if fresh {
			list = append(list, rankOf(n, h.load))
		}
	}
	return list, blocked
}

func rankOf(n wire.Rank, m *wire.RankLoad) balancer.Rank {
	out := balancer.Rank{Rank: n, Load: float64(m.Load) / 1e6, Changes: float64(m.Changes) / 1e6, Dirs: make([]balancer.Dir, 0, len(m.Dirs))}
	for i := range m.Dirs {
		d := &m.Dirs[i]
		out.Dirs = append(out.Dirs, balancer.Dir{Ino: d.Ino, Up: d.Up, Path: d.Path, Load: float64(d.Load) / 1e6, Own: float64(d.Own) / 1e6, Users: int(d.Users), Names: d.Names, Stays: d.Stays})
	}
	return out
}

// balancer is the decider's; made when it is asked for the first time.
func (r *Rank) balancer() *balancer.Balancer {
	if r.bal.b == nil {
		r.bal.b = balancer.New(balancer.Config{Interval: r.cfg.BalanceNs, MinGain: r.cfg.BalanceGain, MinLoad: r.cfg.BalanceLoad, Watch: !r.cfg.Balance, Spread: r.cfg.BalanceNames})
	}
	return r.bal.b
}

// decide lets the balancer look at what all ranks have said, and carries out what it wants.
func (r *Rank) decide() {
	list, blocked := r.loads()
	moves := r.balancer().Look(balancer.Time{Mono: r.env.Now, Wall: r.env.Wall}, list, blocked)
	slices.SortStableFunc(moves, func(x, y balancer.Move) int { return cmp.Compare(x.Load, y.Load) }) // what is quick first (offload)
	for _, m := range moves {
		if m.Over != nil {
			r.logf(LogInfo, "balancer: names of %s are to be with %s: %s", m.Path, balancer.Ranks(m.Over), m.Why)
			r.decideSpread(&wire.SpreadDir{Ino: m.Ino, Over: m.Over, Why: m.Why}, m.From)
			continue
		}
		r.logf(LogInfo, "balancer: %s goes from rank %d to rank %d: %s", m.Path, m.From, m.To, m.Why)
		if m.From != r.cfg.Rank {
			r.peers.Send(m.From, 0, &wire.MoveDir{Ino: m.Ino, To: m.To, Why: m.Why})
			continue
		}
		if in := r.cache.Inode(m.Ino); in != nil {
			r.markPlaced(in, false)
		}
		r.offload(m.Ino, m.To, m.Why, func(e errno.Code) { r.onMoveEnded(&wire.MoveEnded{Ino: m.Ino, Errno: uint32(e)}) })
	}
}

// onMoveDir does what the decider wants, or the rank that has the directory's name.
func (r *Rank) onMoveDir(from wire.Rank, m *wire.MoveDir) {
	answer := func(e errno.Code) { r.peers.Send(from, r.log.End(), &wire.MoveEnded{Ino: m.Ino, Errno: uint32(e)}) }
	r.locator.Open(m.Ino, func(in *cache.Inode) {
		switch {
		case in == nil:
			answer(eSTALE)
			return
		case m.Rule:
			_, placed := in.Rec.Xattr(placedXattr)
			if t := r.subtrees.Get(m.Ino); in.Rec.ExportPin() != 0 || t == nil || t.Rank != from || !placed && m.To == from {
				answer(eINVAL) // a person's word, or the balancer's, has brought it here
				return
			}
		case r.mustStay(in) != "":
			answer(eBUSY) // somebody has pinned it since
			return
		}
		r.markPlaced(in, m.Rule && m.To != from)
		if m.Rule {
			r.handOver(m.Ino, m.To, m.Why, answer)
		} else {
			r.offload(m.Ino, m.To, m.Why, answer)
		}
	})
}

// decideSpread has the rank that has a directory do so.
func (r *Rank) decideSpread(m *wire.SpreadDir, at wire.Rank) {
	if at != r.cfg.Rank {
		r.peers.Send(at, 0, m)
		return
	}
	r.spreadDir(m.Ino, m.Over, m.Why, func(e errno.Code) { r.onMoveEnded(&wire.MoveEnded{Ino: m.Ino, Errno: uint32(e)}) })
}

// onSpreadDir does what the decider wants with a directory that is too busy for one rank.
func (r *Rank) onSpreadDir(from wire.Rank, m *wire.SpreadDir) {
	answer := func(e errno.Code) { r.peers.Send(from, r.log.End(), &wire.MoveEnded{Ino: m.Ino, Errno: uint32(e)}) }
	for _, to := range m.Over {
		if to < 0 || uint32(to) >= r.env.FSMap.MaxRanks {
			answer(eINVAL) // there are fewer by now
			return
		}
	}
	if len(m.Over) == 0 {
		answer(eINVAL)
		return
	}
	r.spreadDir(m.Ino, m.Over, m.Why, answer)
}

// offload is handOver for the balancer: not with a directory that somebody has pinned below it, and some at a time. What each
// waits for are answers of clients, which stand in one line with all that they ask for: together they wait once.
func (r *Rank) offload(ino wire.Ino, to wire.Rank, why string, done func(errno.Code)) {
	r.bal.queue = append(r.bal.queue, func() {
		r.handOver(ino, to, why, func(e errno.Code) {
			r.bal.leaving--
			r.offloadNext()
			done(e)
		}).unpinned = true
	})
	r.offloadNext()
}

// leaveAtOnce is how many hand-overs the balancer may have under way at one rank.
const leaveAtOnce = 16

func (r *Rank) offloadNext() {
	for b := &r.bal; len(b.queue) > 0 && b.leaving < leaveAtOnce; b.leaving++ {
		next := b.queue[0]
		b.queue = b.queue[1:]
		next()
	}
}

// onMoveEnded tells the balancer.
func (r *Rank) onMoveEnded(m *wire.MoveEnded) {
	why := ""
	if m.Errno != 0 {
		why = stays(errno.Code(m.Errno))
	}
	if why != "" {
		r.logf(LogInfo, "balancer: %v stays: %s", m.Ino, why)
	}
	r.balancer().Ended(r.env.Now, m.Ino, why)
}

// TurnBalancer turns it on or off until this life of the rank ends; false: another rank decides.
func (r *Rank) TurnBalancer(on bool) bool {
	if r.cfg.Rank != decider {
		return false
	}
	r.cfg.Balance = on
	r.balancer().Turn(on)
	r.logf(LogInfo, "balancer: turned on: %v", on)
	return true
}

// BalanceState is what `capstan balance` shows of a rank: the decider knows all, others their own load.
type BalanceState struct {
	On bool `json:"on"`
	balancer.State
	Ranks []balancer.Rank `json:"ranks"`
}

// BalanceState is what is known of load, and what is done about it.
func (r *Rank) BalanceState() BalanceState {
	s := BalanceState{On: r.cfg.Balance, State: balancer.State{Said: "rank 0 decides", History: []balancer.Plan{}}}
	if r.cfg.Rank != decider || !r.env.Several() {
		s.Ranks = []balancer.Rank{rankOf(r.cfg.Rank, r.loadReport())}
		if !r.env.Several() {
			s.Said = "there is one rank"
		}
		return s
	}
	s.State = r.balancer().State()
	s.Ranks, _ = r.loads()
	return s
}

// SubtreeLoads lists what the rank owns of the tree, and what each part gives it to do.
func (r *Rank) SubtreeLoads() []Subtree {
	list := r.Subtrees()
	r.heat.Hottest(r.env.Now, 0)
	for i := range list {
		ino, err := strconv.ParseUint(list[i].Ino, 0, 64)
		if in := r.cache.Inode(wire.Ino(ino)); err == nil && in != nil && in.Dir() != nil {
			_, list[i].Load = r.heat.Of(&in.Dir().Load)
		}
	}
	return list
}

// Load is the part of a processor that requests take, and what the balancer did, at the rank that decides.
func (r *Rank) Load() (load float64, did balancer.Counts) {
	load, _ = r.heat.Total(r.env.Now)
	if r.bal.b != nil {
		did = r.bal.b.Counts()
	}
	return load, did
}
