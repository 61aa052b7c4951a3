package mds

import (
	"fmt"
	"math"
	"slices"

	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/issuer"
	"github.com/capstan-fs/capstan/mds/internal/replica"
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
type On struct {
	Kind       string `json:"kind"` // client, request, file-lock, rank, recovery, object, journal, monitors, silence
	Text       string `json:"text"`
	Client     string `json:"client,omitempty"`
	Host       string `json:"host,omitempty"`
	PID        uint32 `json:"pid,omitempty"` // client: the mount's process; file-lock: the holder
	Tid        uint64 `json:"tid,omitempty"` // request
	Ino        string `json:"ino,omitempty"`
	SinceMs    int64  `json:"since_ms,omitempty"`
	DeadlineMs int64  `json:"deadline_ms,omitempty"` // the wait ends by force then
	Rank       int32  `json:"rank,omitempty"`
}

// JournalInfo is how far the rank's journal is.
type JournalInfo struct {
	Durable  uint64 `json:"durable"`
	End      uint64 `json:"end"`
	InFlight int    `json:"writes_in_flight"`
	SinceMs  int64  `json:"since_ms"` // since the newest of them left
}

// Journal shows it; zero before there is one.
func (r *Rank) Journal() (j JournalInfo) {
	if !r.log.Writable() {
		return j
	}
	j = JournalInfo{Durable: uint64(r.log.Durable()), End: uint64(r.log.End()), InFlight: r.log.InFlight()}
	if j.InFlight > 0 {
		j.SinceMs = (r.env.Now - r.log.LastWrite()) / 1e6
	}
	return j
}

// Why lists what waits, requests first.
func (r *Rank) Why() []Wait { return r.waits(asksShown) }

// asksShown bounds how many of the caps and leases that clients are asked for are shown one by one: there may be tens of thousands.
const asksShown = 200

func (r *Rank) waits(asks int) []Wait {
	out := []Wait{}
	if on := r.Resolving(); len(on) > 0 {
		out = append(out, Wait{Kind: "request", What: "the start of this rank", Who: fmt.Sprintf("mds rank %d", r.cfg.Rank), Stage: "rank", On: on})
	}
	for _, s := range r.sessions.All() {
		for _, q := range r.requests.Parked(s) {
			out = append(out, r.waitOf(q))
		}
	}
	for _, q := range r.requests.Internals() { // a directory that another rank asks back
		w := r.waitOf(q)
		w.Who = r.asker(q)
		out = append(out, w)
	}
	for _, s := range r.sessions.All() {
		out = append(out, r.heldAnswers(s)...)
	}
	for stage := range issuer.Overdue + 1 {
		n := 0
		for at, a := range r.caps.Revokes.Pending {
			if at != stage {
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

// WhyOf is what of it concerns an inode, by number or path.
func (r *Rank) WhyOf(name string) ([]Wait, error) {
	in, err := r.find(name)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(r.waits(math.MaxInt), func(w Wait) bool { return !slices.Contains(w.about, in.Rec.Ino) }), nil
}

// Clock is the time of the newest event, as SinceMs counts; the shell sets it before it asks.
func (r *Rank) Clock(now int64) { r.env.Now = max(r.env.Now, now) }

func (r *Rank) waitOf(q *request.Request) Wait {
	s := q.Session
	w := Wait{Kind: "request", What: q.String(), Who: r.nameOfClient(s.ID()), Client: s.Instance.String(), Host: s.Mount(), Tid: uint64(q.Tid), PID: q.PID,
		Op: q.Verb(), Ino: q.Ino.String(), Name: q.Name, Stage: q.Stage(), SinceMs: (r.env.Now - q.Began()) / 1e6, about: r.about(q), ForRanks: r.ranksBehind(q)}
	switch w.Stage {
	case "lock":
		if l := q.WaitingOn(); l != nil {
			w.Lock, w.On = l.String(), r.ownersOf(l, q)
		}
	case "caps":
		if q.In != nil {
			w.On = r.asksOn(q.In, s.ID())
		}
	case "file-lock":
		for _, b := range r.locks.Blockers(q) {
			w.On = append(w.On, On(b))
		}
	case "quiet":
		w.On = []On{{Kind: "silence", Text: "sessions of before the take-over to be silent long enough", DeadlineMs: max(0, (r.sessions.QuietUntil()-r.env.Now)/1e6)}}
	case "numbers":
		w.On = []On{r.onJournal(r.log.End())}
	case "object":
		w.On = []On{{Kind: "object", Text: "the OSDs: " + q.Reason, Ino: q.Ino.String()}}
	}
	if on := r.throttleOwners(q); len(on) > 0 {
		w.On = on
	}
	if on := r.moveOwners(q); len(on) > 0 {
		w.On = on
	}
	if on := blockersOn(append(r.txns.Blockers(q), r.ops.Blockers(q)...)); len(on) > 0 {
		w.On = on
	}
	if len(w.On) == 0 { // woken and not yet run, or a reason of a later day
		w.On = []On{{Kind: "rank", Text: fmt.Sprintf("mds rank %d: %s", r.cfg.Rank, q.Reason), Rank: int32(r.cfg.Rank)}}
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

// ownersOf names whom a lock waits for: clients that have more than the row it is heading for
// allows, replicas, holders, and for q those before it in the queue.
func (r *Rank) ownersOf(l *locker.Lock, q *request.Request) (out []On) {
	obj := l.Object()
	if mask := l.Type().Mask(); mask != 0 {
		in, _ := obj.(*cache.Inode)
		dn, _ := obj.(*cache.Dentry)
		if in == nil {
			in = replica.InodeOf(obj)
		}
		for i, n := 0, obj.Clients(); i < n; i++ {
			c := obj.Client(i)
			if c.Issued&mask&^locker.AllowedAtGoal(obj, c.Client) != 0 {
				out = append(out, On(r.caps.Revokes.Blocker(c.Client, in, dn)))
			}
		}
	}
	for _, rank := range l.Gathering() {
		out = append(out, On{Kind: "rank", Rank: rank, Text: fmt.Sprintf("mds rank %d to acknowledge %v", rank, l)})
	}
	if l.Recovering() {
		out = append(out, On{Kind: "recovery", Text: "the size, which is being read from the objects"})
	}
	for _, o := range l.Owners() {
		if q == nil || o != q.Locks.Owner {
			out = append(out, r.onRequest(o, "holds it"))
		}
	}
	if q != nil && len(out) == 0 {
		for _, o := range l.Queue() {
			if o == q.Locks.Owner {
				break
			}
			out = append(out, r.onRequest(o, "is before it in the queue"))
		}
	}
	return out
}

// onRequest names another request by whom a lock is held, or who is first.
func (r *Rank) onRequest(o locker.Owner, how string) On {
	if on := append(r.txns.Holder(o, how), r.ops.Holder(o)...); on != nil {
		return On(on[0])
	}
	s := r.sessions.Find(o.Client)
	if s == nil {
		return On{Kind: "rank", Rank: int32(r.cfg.Rank), Text: fmt.Sprintf("the rank's own work (%v) %s", o, how)}
	}
	for _, q := range r.requests.Parked(s) {
		if q.Locks.Owner == o {
			return On{Kind: "request", Client: s.Instance.String(), Host: s.Mount(), Tid: uint64(q.Tid), SinceMs: (r.env.Now - q.Began()) / 1e6, Text: fmt.Sprintf("%v of %s %s", q, s.Mount(), how)}
		}
	}
	return On{Kind: "request", Client: s.Instance.String(), Host: s.Mount(), Text: fmt.Sprintf("a request of %s (%v) %s", s.Mount(), o, how)}
}

// asksOn names the clients but one that owe something of in.
func (r *Rank) asksOn(in *cache.Inode, but uint64) (out []On) {
	for _, rec := range in.Caps.All() {
		if rec.Client != but && rec.Revoking() {
			out = append(out, On(r.caps.Revokes.Blocker(rec.Client, in, nil)))
		}
	}
	if len(out) == 0 {
		for i := range in.Lock {
			out = append(out, r.ownersOf(&in.Lock[i], nil)...)
		}
	}
	return out
}

// heldAnswers are the replies to s that wait for the journal.
func (r *Rank) heldAnswers(s *sessions.Session) (out []Wait) {
	for pos, m := range s.Held {
		rep, ok := m.Body.(*wire.Reply)
		if !ok {
			continue
		}
		on := r.onJournal(pos)
		out = append(out, Wait{Kind: "answer", What: fmt.Sprintf("the answer to tid %d", rep.Tid&^wire.ReadTid), Who: r.nameOfClient(s.ID()), Client: s.Instance.String(),
			Host: s.Mount(), Tid: uint64(rep.Tid), Stage: "journal", SinceMs: on.SinceMs, On: []On{on}})
	}
	return out
}

func (r *Rank) onJournal(pos journal.Pos) On {
	j := r.Journal()
	return On{Kind: "journal", SinceMs: j.SinceMs, Text: fmt.Sprintf("the journal of rank %d: durable up to %d, %d is needed; %d writes under way, the newest for %d ms", r.cfg.Rank, j.Durable, pos, j.InFlight, j.SinceMs)}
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
