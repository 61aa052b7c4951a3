package mds

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/mds/internal/crossrank"
	"github.com/capstan-fs/capstan/mds/internal/diag"
	"github.com/capstan-fs/capstan/mds/internal/issuer"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/mds/internal/waits"
	"github.com/capstan-fs/capstan/wire"
)

// No wait is without a named owner (L1): every request that is parked, every answer that is held
// and every ask that is open says here whom it waits for. `capstan why` strings these links
// together with those of mounts and OSDs.

// Wait is one thing that waits in the rank, and for whom.
type Wait struct {
	Kind    string   `json:"kind"` // request, answer, ask
	What    string   `json:"what"`
	Who     string   `json:"who"`
	For     []string `json:"for"` // On in words
	Client  string   `json:"client"`
	Host    string   `json:"host"`
	Tid     uint64   `json:"tid,omitempty"`
	PID     uint32   `json:"pid,omitempty"` // of a request: its caller on that host
	Op      string   `json:"op,omitempty"`
	Ino     string   `json:"ino,omitempty"`
	Name    string   `json:"name,omitempty"`
	Stage   string   `json:"stage"`          // lock, caps, file-lock, object, numbers, quiet, journal, answer
	Lock    string   `json:"lock,omitempty"` // the lock whose queue it stands in
	SinceMs int64    `json:"since_ms"`
	On      []On     `json:"on"`

	ForRanks []int32 `json:"for_ranks,omitempty"` // other ranks that may be waiting for it

	about []wire.Ino // inodes it concerns, for asking by one
}

// On is one owner of a wait.
type On waits.Blocker

// JournalInfo is how far the rank's journal is.
type JournalInfo struct {
	Durable  uint64 `json:"durable"`
	End      uint64 `json:"end"`
	InFlight int    `json:"writes_in_flight"`
	SinceMs  int64  `json:"since_ms"` // since the newest of them left
}

// Journal shows it; zero before there is one.
func (r *Rank) Journal() JournalInfo {
	if !r.log.Writable() {
		return JournalInfo{}
	}
	return JournalInfo{uint64(r.log.Durable()), uint64(r.log.End()), r.log.InFlight(), r.explain.WriteAgeMs()}
}

func (r *Rank) initDiagnostics() {
	x := &diag.Explainer{Pipeline: r.requests}
	x.Waits = append(x.Waits, r.snaps.blockers, r.txns.Blockers, r.ops.Blockers, r.locks.Blockers, r.quotas.Blockers,
		(*request.Request).DelegateBlockers,
		func(q *request.Request) []waits.Blocker { return r.migrator.Blockers(q, x.Inode) })
	x.Holders = append(x.Holders, r.snaps.cut.Holder, r.requests.ChangeHolder, r.txns.Holder,
		func(o locker.Owner, _ string) []waits.Blocker { return r.ops.Holder(o) })
	r.explain = x
}

// Throttling says why the rank holds requests back, one sentence for each cause. Short waits are
// normal under load and are left out.
func (r *Rank) Throttling() []string { return r.requests.Throttling() }

// Why lists what waits, requests first.
func (r *Rank) Why() []Wait { return r.waits(asksShown, 0) }

// asksShown bounds how many of the caps and leases that clients are asked for are shown one by one: there may be tens of thousands.
const asksShown = 200

// requestsShown does so for requests, and for replies that wait for the journal.
const requestsShown = 2000

// waits leaves out requests and cap revokes that do not concern the given inode, unless that is 0.
func (r *Rank) waits(asks int, of wire.Ino) []Wait {
	defer r.explain.Remember()()
	out := []Wait{}
	if on := r.Resolving(); len(on) > 0 {
		out = append(out, r.waitOfStart(on))
	}
	var parked []*request.Request
	for _, s := range r.sessions.All() {
		parked = append(parked, r.requests.Parked(s)...)
	}
	if of != 0 {
		parked = slices.DeleteFunc(parked, func(q *request.Request) bool { return !slices.Contains(r.about(q), of) })
	}
	if more := len(parked) - requestsShown; more > 0 {
		slices.SortStableFunc(parked, func(a, b *request.Request) int { return cmp.Compare(a.Began(), b.Began()) })
		parked = parked[:requestsShown]
		out = append(out, Wait{Kind: "request", Stage: "rank", What: fmt.Sprintf("%d newer requests", more),
			Who: "clients", about: []wire.Ino{of}})
	}
	for _, q := range parked {
		out = append(out, r.waitOf(q))
	}
	for _, q := range r.requests.Internals() { // a directory that another rank asks back
		w := r.waitOf(q)
		w.Who = r.migrator.Initiator(q)
		out = append(out, w)
	}
	room := len(out) + requestsShown
	for _, s := range r.sessions.All() {
		out = append(out, r.heldAnswers(s, room-len(out))...)
	}
	for stage := range issuer.Overdue + 1 {
		n := 0
		for at, a := range r.caps.Revokes.Pending {
			if at != stage || of != 0 && a.Cap != nil && wire.Ino(a.Cap.Ino) != of {
				continue
			}
			if n++; n <= asks {
				out = append(out, r.waitOfAsk(&a, stage))
			}
		}
		if n > asks {
			out = append(out, Wait{Kind: "ask", Stage: "answer", What: fmt.Sprintf("%d more caps and leases", n-asks), Who: "clients"})
		}
	}
	for i := range out {
		for _, on := range out[i].On {
			out[i].For = append(out[i].For, on.Text)
		}
	}
	return out
}

func (r *Rank) waitOfStart(on []On) Wait {
	return Wait{Kind: "request", What: "the start of this rank", Who: fmt.Sprintf("mds rank %d", r.cfg.Rank), Stage: "rank", On: on}
}

// WhyOf is what of it concerns an inode, by number or path.
func (r *Rank) WhyOf(name string) ([]Wait, error) {
	in, err := r.explain.Find(name)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(r.waits(math.MaxInt, in.Ino()), func(w Wait) bool { return !slices.Contains(w.about, in.Rec.Ino) }), nil
}

// Clock is the time of the newest event, as SinceMs counts; the shell sets it before it asks.
func (r *Rank) Clock(now int64) { r.env.Now = max(r.env.Now, now) }

func (r *Rank) waitOf(q *request.Request) Wait {
	s := q.Session
	w := Wait{Kind: "request", What: q.String(), Who: r.nameOfClient(s.ID()), Client: s.Instance.String(), Host: s.Mount(), Tid: uint64(q.Tid), PID: q.PID,
		Op: q.Verb(), Ino: q.Ino.String(), Name: q.Name, Stage: q.Stage(), SinceMs: (r.env.Now - q.Began()) / 1e6, about: r.about(q),
		ForRanks: crossrank.Dependents(q), On: blockersOn(r.explain.Request(q))}
	if l := q.WaitingOn(); l != nil && q.Reason == request.WaitLock {
		w.Lock = l.String()
	}
	if to := r.migrator.Target(q); to != wire.NoRank {
		w.ForRanks = append(w.ForRanks, int32(to))
	}
	return w
}

// about lists the inodes that a request concerns, as far as the cache knows them.
func (r *Rank) about(q *request.Request) []wire.Ino {
	list := []wire.Ino{q.Ino, q.NewDir}
	if in := r.cache.Inode(q.Ino); in != nil {
		if dn, _ := in.CachedName(q.Name); dn != nil && dn.Inode() != nil {
			list = append(list, dn.Inode().Rec.Ino)
		}
	}
	return list
}

// heldAnswers are the replies to s that wait for the journal.
func (r *Rank) heldAnswers(s *sessions.Session, most int) (out []Wait) {
	for pos, m := range s.Held {
		if len(out) >= most {
			break
		}
		rep, ok := m.Body.(*wire.Reply)
		if !ok {
			continue
		}
		on := On(r.explain.Journal(pos)[0])
		out = append(out, Wait{Kind: "answer", What: fmt.Sprintf("the answer to tid %d", rep.Tid&^wire.ReadTid), Who: r.nameOfClient(s.ID()), Client: s.Instance.String(),
			Host: s.Mount(), Tid: uint64(rep.Tid), Stage: "journal", SinceMs: on.SinceMs, On: []On{on}})
	}
	return out
}

func (r *Rank) waitOfAsk(a *issuer.Revoke, stage issuer.Stage) Wait {
	w := Wait{Kind: "ask", Stage: "answer", SinceMs: (r.env.Now - a.Since) / 1e6, Who: r.nameOfClient(a.Session.ID())}
	if a.Lease != nil {
		dn := a.Lease.Dentry()
		w.What, w.Ino, w.Name = fmt.Sprintf("lease of %v", dn), dn.Parent().Rec.Ino.String(), dn.Name()
		w.about = []wire.Ino{dn.Parent().Rec.Ino}
		if dn.Inode() != nil {
			w.about = append(w.about, dn.Inode().Rec.Ino)
		}
	} else {
		w.What, w.Ino, w.about = fmt.Sprintf("%v of ino %v", a.Cap.Owed(), wire.Ino(a.Cap.Ino)), wire.Ino(a.Cap.Ino).String(), []wire.Ino{wire.Ino(a.Cap.Ino)}
	}
	on := On(r.caps.Revokes.Describe(stage, *a))
	w.Client, w.Host, w.On = on.Client, on.Host, []On{on}
	return w
}

func (r *Rank) nameOfClient(client uint64) string {
	s := r.sessions.Find(client)
	if s == nil {
		return fmt.Sprintf("client %x", client)
	}
	return fmt.Sprintf("%v (%s, pid %d, %v, renewed %d ms ago)", s.Instance, s.Mount(), s.PID(), s.State(), (r.env.Now-s.LastRenew)/1e6)
}

// Resolving lists the ranks that are asked what became of changes that they coordinated: this one serves
// nobody before they have answered.
func (r *Rank) Resolving() []On { return blockersOn(r.txns.InDoubt()) }

func blockersOn(list []waits.Blocker) (out []On) {
	for _, b := range list {
		out = append(out, On(b))
	}
	return out
}
