package mon

import (
	"cmp"
	"errors"
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/triage"
	"github.com/capstan-fs/capstan/wire"
)

// Settings are times in nanoseconds and shares in percent.
type Settings struct {
	OSDSilence  int64 // no sign of life for so long: down
	OSDBroken   int64 // its connection broke and it did not come back for so long: down
	ReportAge   int64 // a failure report counts for so long
	DropGrace   int64 // down for so long: dropped from in-sync sets
	Cold        int64 // rule M5: how long a new leader drops nobody, unless it hears of all before
	OutAfter    int64 // down for so long: its share goes to others
	FlapWindow  int64 // boots are counted over so long …
	FlapBoots   int   // … of one life, and after so many it is put on probation; 0: nobody ever is
	BalanceWait int64 // between looks of the balancer at a cluster at rest; 0: it is off
	MDSLease    int64 // G: a rank without beacon for so long is failed
	CreateWait  int64 // PGs are made below full size after this
	CleanExpiry int64 // blocklist entries of clean ends go
	UsageEvery  int64 // usage is recorded at most so often, flags at once
	FullPct     uint64
	NearFullPct uint64
	DropEnded   bool  // an OSD whose process has ended does not get DropGrace
	FenceExpiry int64 // other blocklist entries go, later than ranks let a client reclaim; 0: never

	NoQuarantine bool // half-broken parts are only reported
}

const second = int64(1e9)

// Defaults are the settings of a cluster that says nothing else.
func Defaults() Settings {
	return Settings{OSDSilence: 6 * second, OSDBroken: 2 * second, ReportAge: 8 * second, DropGrace: 2 * second, Cold: 30 * second,
		OutAfter: 600 * second, FlapWindow: 600 * second, FlapBoots: 5, BalanceWait: 30 * second, MDSLease: 3 * second, CreateWait: 10 * second, CleanExpiry: 3600 * second, UsageEvery: 5 * second,
		FullPct: 95, NearFullPct: 85, DropEnded: true, FenceExpiry: 48 * 3600 * second}
}

// ConnID names a connection of the shell.
type ConnID uint64

// Event is what happens to a leader: one of the types below.
type Event any

// Events.
type (
	// Tick lets time pass.
	Tick struct{}
	// Message arrived on a connection; Peer is who the hello said it is.
	Message struct {
		From  ConnID
		Peer  wire.Instance
		Tid   uint64
		Msg   wire.Message
		Level wire.Level // of the connection
	}
	// Gone: the connection ended.
	Gone struct{ From ConnID }
	// Committed: proposal ID was applied, or not for Err; State is the newest.
	Committed struct {
		ID    uint64
		State State
		Err   error
	}
	// Verified: leadership was confirmed after all effects up to Verify were given.
	Verified struct{ Verify uint64 }
)

// Effects is what the shell must do, in this order.
type Effects struct {
	Propose []Proposal
	Send    []Send
	Verify  uint64 // not 0: confirm the leadership now, then say Verified with this number
	Yield   string // not empty: let another monitor lead, if one can, for this reason
}

// Proposal is a change for raft; the shell answers Committed with its ID, in raft's order.
type Proposal struct {
	ID     uint64
	Change Change
}

// Send is a message for a connection.
type Send struct {
	To  ConnID
	Tid uint64
	Msg wire.Message
}

// Leader decides what to propose. One lives as long as its monitor leads without a break.
type Leader struct {
	set   Settings
	now   int64
	since int64
	state State
	cold  bool // rule M5: not every OSD was heard of yet
	eff   Effects

	nextID    uint64
	waiting   map[uint64]request // by proposal
	inFlight  map[string]uint64  // decisions under way, by what they are about
	osds      map[wire.OSDID]*osdLife
	heardOn   map[ConnID][]*osdLife // of each open connection
	mdss      mdsWatch
	expiry    *FenceAges
	usageAt   int64
	pgStats   map[wire.PGID]wire.PGStat
	balanceAt int64
	upAt      int64 // when the first OSD was seen up, for CreateWait; 0: none

	shardChanges uint64 // see showShardsStamp

	nextSpread    int64 // decideSpread waits until then
	nextPlacement int64 // and decidePlacement
	nextProgress  int64 // and decideProgress

	unixTime int64 // see SetUnixTime
	identity clustermap.Leadership

	judge   *triage.Judge
	index   pgIndex
	batcher batcher
	rates   rateShares
	round   *balanceRound // nil: the balancer rests
}

// request is whom to answer when a proposal is decided.
type request struct {
	to    ConnID
	tid   uint64
	reply func(s State, err error) wire.Message // nil: nobody waits
	key   string
	heir  wire.Instance // of an assignment

	members []*gathered // of a batch
}

// NewLeader starts with what raft has applied. Fresh: this leader made the cluster itself, so
// nobody's boot can be outstanding and the cold start is over.
func NewLeader(set Settings, now int64, s State, fresh bool) *Leader {
	l := &Leader{set: set, now: now, since: now, state: s, cold: !fresh, waiting: map[uint64]request{}, inFlight: map[string]uint64{},
		expiry: &FenceAges{}, index: newPGIndex(), batcher: newBatcher(), rates: rateShares{pools: map[wire.RateSubject]*ratePools{}},
		osds: map[wire.OSDID]*osdLife{}, heardOn: map[ConnID][]*osdLife{}, mdss: newMDSWatch(now, fresh), pgStats: map[wire.PGID]wire.PGStat{}}
	l.judge = triage.New(&triageView{leader: l}, set.triage(), now)
	l.pgs() // this visits all PGs, which no step should
	return l
}

// State is the newest the leader knows.
func (l *Leader) State() State { return l.state }

// Step applies one event. Now never goes back.
func (l *Leader) Step(now int64, ev Event) Effects {
	l.now = max(l.now, now)
	l.eff = Effects{}
	l.announceLeadership()
	switch ev := ev.(type) {
	case Tick:
		l.index.survey()
		l.judge.Decide(l.now)
		l.eff.Yield = l.judge.Yield(l.now)
		l.decide()
		l.decideSlow()
	case Message:
		l.message(ev)
	case Gone:
		l.gone(ev.From)
	case Committed:
		l.committed(ev)
		l.decide()
	case Verified:
		l.verified(ev.Verify)
	}
	l.sendBatch()
	l.mdss.verify(l)
	return l.eff
}

func (l *Leader) propose(c Change, r request) {
	if b, ok := c.(*Block); ok {
		l.removeStandby(b.Instance)
	}
	if l.state.finalized() && passOf(l.state, c) != notBatched {
		l.gather(c, r)
	} else {
		l.submit(c, r)
	}
}

// submit hands a change to raft.
func (l *Leader) submit(c Change, r request) {
	l.nextID++
	l.waiting[l.nextID] = r
	if r.key != "" {
		l.inFlight[r.key] = l.nextID
	}
	l.eff.Propose = append(l.eff.Propose, Proposal{ID: l.nextID, Change: c})
}

// decideOnce proposes what the leader itself wants, unless it is under way.
func (l *Leader) decideOnce(key string, c Change) bool {
	if _, busy := l.inFlight[key]; busy {
		return false
	}
	l.propose(c, request{key: key})
	return true
}

func (l *Leader) send(to ConnID, tid uint64, m wire.Message) {
	l.eff.Send = append(l.eff.Send, Send{To: to, Tid: tid, Msg: m})
}

func (l *Leader) committed(ev Committed) {
	if ev.State.OSD != nil {
		l.state = ev.State
	}
	r, ok := l.waiting[ev.ID]
	delete(l.waiting, ev.ID)
	if r.members != nil {
		l.batchCommitted(r.members, ev)
	} else if ok {
		l.finish(r, ev.Err)
	}
}

// finish ends a request whose change was decided.
func (l *Leader) finish(r request, err error) {
	delete(l.inFlight, r.key)
	l.answer(r, err)
}

func (l *Leader) answer(r request, err error) {
	if r.reply == nil {
		return
	}
	var ref *Refused
	if err != nil && !errors.As(err, &ref) {
		// Nobody knows whether it was decided: whoever asked asks the next leader again.
		l.send(r.to, r.tid, &wire.MonNotLeader{})
		return
	}
	l.send(r.to, r.tid, r.reply(l.state, err))
}

// errnoOf takes a refusal apart for a reply.
func errnoOf(err error) (uint32, string) {
	var ref *Refused
	if errors.As(err, &ref) {
		return ref.Errno, ref.Text
	}
	return 0, ""
}

func monReply(s State, err error) wire.Message {
	errno, text := errnoOf(err)
	return &wire.MonReply{Errno: errno, Text: text, Epoch: s.OSD.Epoch}
}

func (l *Leader) message(ev Message) {
	ask := func(c Change, reply func(State, error) wire.Message) {
		l.propose(c, request{to: ev.From, tid: ev.Tid, reply: reply})
	}
	switch m := ev.Msg.(type) {
	case *wire.OSDBoot:
		if no := l.refuseDuplicate(m); no != nil {
			l.send(ev.From, ev.Tid, no)
			return
		}
		if no := l.refuseSick(m, ev.Level); no != nil {
			l.send(ev.From, ev.Tid, no)
			return
		}
		l.heard(m.ID, m.Instance, ev.From)
		l.life(m.ID).level = ev.Level
		boot := &OSDBoot{OSDBoot: *m}
		if l.state.finalized() || l.state.OSD.FenceFloor != 0 {
			boot.Level = ev.Level
		}
		if l.state.keepsFormer() {
			l.recordProgressBefore(m)
		} else {
			boot.Logged, boot.Saved = 0, 0 // older monitors could not read them
		}
		ask(boot, func(s State, err error) wire.Message {
			errno, text := errnoOf(err)
			return &wire.OSDBooted{Errno: errno, Text: text, Epoch: s.OSD.Epoch}
		})
	case *wire.DaemonEnded:
		l.daemonEnded(ev, m.Instance)
	case *wire.RateReport:
		l.send(ev.From, ev.Tid, l.rates.grant(l.now, l.state.Rates, ev.From, m, l.now-l.since >= rateWarmUp))
	case *wire.OSDNote:
		l.noteOSD(ev, *m)
	case *wire.OSDStopping:
		if l.state.OSD.OSDs[m.ID].Instance == m.Instance {
			l.propose(&Block{Instance: m.Instance, Reason: "stopped", Clean: true}, request{})
		}
		ask(&OSDDown{ID: m.ID, Instance: m.Instance, Reason: "stopped"}, monReply)
	case *wire.OSDStats:
		l.stats(m, ev.From)
		if life := l.osds[m.ID]; life != nil && life.instance == m.Instance {
			life.level = ev.Level
		}
	case *wire.ProbeReport:
		l.probeReport(ev, m)
	case *wire.OSDFailure:
		l.report(m, ev.Peer)
	case *wire.PGCAS:
		l.cas(ev, m)
	case *wire.BlocklistAdd:
		if in, ok := l.state.OSD.Blocklist[m.Instance]; ok && (m.Clean || !in.Clean) {
			l.send(ev.From, ev.Tid, &wire.MonReply{Epoch: in.Since})
			return
		}
		if ev.Peer.Kind == wire.KindMDS && ev.Peer != m.Instance && l.state.OSD.IsBlocklisted(ev.Peer) {
			l.send(ev.From, ev.Tid, &wire.MonReply{Errno: ESTALE, Text: "a daemon that has been replaced cannot evict"})
			return
		}
		i := m.Instance
		ask(&Block{Instance: i, Reason: m.Reason, Clean: m.Clean}, func(s State, err error) wire.Message {
			errno, text := errnoOf(err)
			return &wire.MonReply{Errno: errno, Text: text, Epoch: s.OSD.Blocklist[i].Since}
		})
	case *wire.MDSBeacon:
		l.beacon(ev, m)
	case *wire.InoRange:
		rank := m.Rank
		ask(&InoRange{Rank: m.Rank, Instance: m.Instance}, func(s State, err error) wire.Message {
			errno, text := errnoOf(err)
			r := &wire.InoRangeReply{Errno: errno, Text: text}
			if given := s.FS.Ranks[rank].InoRanges; err == nil && len(given) > 0 {
				r.Range = given[len(given)-1]
			}
			return r
		})
	case *wire.MonCommand:
		l.command(ev, m)
	default:
		l.send(ev.From, ev.Tid, &wire.MonReply{Errno: EINVAL, Text: "a monitor does not know what to do with " + ev.Msg.WireType().String()})
	}
}

// cas passes an OSD's proposal on. Only the cold start and silent members are judged here, for only
// the leader knows of them.
func (l *Leader) cas(ev Message, m *wire.PGCAS) {
	reply := func(s State, err error) wire.Message {
		errno, text := errnoOf(err)
		return &wire.PGCASReply{Errno: errno, Text: text, Epoch: s.OSD.Epoch, Interval: s.OSD.PGs[m.PG].Interval}
	}
	if len(m.DropMembers) > 0 && l.isCold() {
		l.send(ev.From, ev.Tid, reply(l.state, refuse(EAGAIN, "pg %v: the monitor has just started, nobody is dropped yet (M5)", m.PG)))
		return
	}
	if err := l.refuseDrop(m); err != nil {
		l.send(ev.From, ev.Tid, reply(l.state, err))
		return
	}
	change := &PGCAS{PGCAS: *m}
	change.Silent = false // older monitors could not read it
	l.propose(change, request{to: ev.From, tid: ev.Tid, reply: reply})
}

// isCold: rule M5's first half. It is over early when every OSD that is in was heard of
// since this leader began: then no boot is outstanding.
func (l *Leader) isCold() bool {
	if !l.cold || l.now-l.since >= l.set.Cold {
		l.cold = false
		return false
	}
	oneDown := l.state.oneServerDown() || l.state.oneDomainDown() // perhaps that of the previous leader: writes must go on
	for id, o := range l.state.OSD.OSDs {
		if !o.Up && (oneDown || o.RefusesMap) { // a refuser cannot boot, and leaves its PGs before its removal
			continue
		}
		if o.In && (!o.Up || l.osds[id] == nil || l.osds[id].heardAt == 0) {
			return true
		}
	}
	l.cold = len(l.state.OSD.OSDs) == 0
	return l.cold
}

func (l *Leader) gone(c ConnID) {
	for _, life := range l.heardOn[c] {
		if life.conn == c {
			life.conn, life.brokenAt = 0, max(l.now, 1)
		}
	}
	delete(l.heardOn, c)
	l.mdss.gone(c, l.state.FS)
}

// decide looks at everything that may want a change. It visits no PG that is in order,
// and runs after every commit and tick.
func (l *Leader) decide() {
	if l.state.OSD.Epoch == 0 {
		return
	}
	l.decideDown()
	l.decideDrops()
	l.decidePools()
	l.decideRanks()
}

// decideSlow is what can wait for the next tick.
func (l *Leader) decideSlow() {
	if l.state.OSD.Epoch == 0 {
		return
	}
	l.decideUsage()
	l.decideProgress()
	l.decideRankCount()
	l.decideSurplus()
	l.decideSpread()
	l.decideGrowth()
	l.decidePlacement()
	l.decideSplit()
	l.decideBalance()
	l.decideOut()
	l.decideExpiry()
}

// decidePools makes the PGs of new pools when enough OSDs are up.
func (l *Leader) decidePools() {
	m := l.state.OSD
	up := 0
	for _, o := range m.OSDs {
		if o.Up {
			up++
		}
	}
	if up > 0 && l.upAt == 0 {
		l.upAt = l.now
	}
	for _, id := range sortedKeys(m.Pools) {
		pool := m.Pools[id]
		if _, made := m.PGs[wire.PGID{Pool: id}]; made || up < pool.MinSize {
			continue
		}
		few := l.now-l.upAt >= l.set.CreateWait
		if up >= pool.Size || few {
			c := &PGCreate{Pool: id, Few: few}
			if _, err := l.state.Apply(c); err == nil { // not all of them need be in the up set
				l.decideOnce("create pool "+pool.Name, c)
			}
		}
	}
}

func sortedKeys[K cmp.Ordered, V any](m map[K]V) []K {
	ks := make([]K, 0, len(m))
	for k := range m {
		ks = append(ks, k)
	}
	slices.Sort(ks)
	return ks
}

// member is the present identity of an OSD.
func member(m *clustermap.OSDMap, id wire.OSDID) clustermap.Member {
	return clustermap.Member{ID: id, UUID: m.OSDs[id].UUID}
}
