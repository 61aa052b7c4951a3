package locksvc

import (
	"fmt"

	"github.com/capstan-fs/capstan/mds/filelock"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/waits"
	"github.com/capstan-fs/capstan/wire"
)

// FileLockInfo is one flock or fcntl lock that is held or awaited. The ticket is the grant's,
// or a waiter's place in the queue.
type FileLockInfo struct {
	Kind    string `json:"kind"` // flock, or fcntl: POSIX and OFD locks
	Client  string `json:"client"`
	Host    string `json:"host,omitempty"`
	Owner   string `json:"owner"`
	PID     uint32 `json:"pid"`
	Job     string `json:"job,omitempty"` // the Slurm job or pod of that process
	Type    string `json:"type"`          // read or write
	Start   uint64 `json:"start"`
	End     uint64 `json:"end"` // inclusive; 9223372036854775807: to the end of the file
	Ticket  uint64 `json:"ticket"`
	Waiting bool   `json:"waiting,omitempty"`
	Thread  uint32 `json:"thread,omitempty"` // of a waiter: its thread on that host, unless a failover has come between
	WaitsMs int64  `json:"waits_ms,omitempty"`
	Told    bool   `json:"told,omitempty"` // its client knows its place: the next rank will too
}

// KindDelegation is the only entry of a mount that grants a file's locks itself.
const KindDelegation = "delegation"

// Dump lists the grants and queues of a file. If they are delegated, the next tick recalls them.
func (x *Service) Dump(in *cache.Inode) (list []FileLockInfo) {
	if table(in) == nil {
		return nil
	}
	d := x.delegations.byFile[in]
	if d != nil {
		x.expireForDump(d)
		whole := filelock.Held{Owner: filelock.Owner{Client: d.session.ID()}, Type: d.mode, End: filelock.EOF}
		list = append(list, x.info(KindDelegation, whole))
	}
	for _, kind := range []string{"fcntl", "flock"} {
		for _, h := range table(in).Held(kind == "flock") {
			if d == nil || h.Owner.Client != d.session.ID() {
				list = append(list, x.info(kind, h))
			}
		}
		for _, place := range table(in).Waiting(kind == "flock") {
			f := x.info(kind, place.Held)
			if w := x.waiters[place.Req]; w != nil {
				f.WaitsMs, f.Told, f.Thread = (x.Env.Now-w.since)/1e6, w.told, w.PID
			}
			f.Waiting = true
			list = append(list, f)
		}
	}
	return list
}

func (x *Service) info(kind string, h filelock.Held) FileLockInfo {
	f := FileLockInfo{Kind: kind, Client: fmt.Sprintf("%x", h.Owner.Client), Owner: fmt.Sprintf("%x", h.Owner.Token),
		PID: h.PID, Job: h.Job, Type: filelock.TypeName(h.Type), Start: h.Start, End: h.End, Ticket: h.Ticket}
	if s := x.Sessions.Find(h.Owner.Client); s != nil {
		f.Client, f.Host = s.Name(), s.Host
	}
	return f
}

// Blockers names the holders that a queued request waits for, or else the head of its queue.
func (x *Service) Blockers(q *request.Request) (list []waits.Blocker) {
	if d := x.delegationAgainst(q); d != nil && (q.Op == wire.OpSetlk || q.Op == wire.OpGetlk) {
		s := d.session
		return []waits.Blocker{{Kind: "file-lock", Client: s.Name(), Host: s.Mount(), Ino: q.Ino.String(),
			Text: s.Mount() + ", which has been granting the file's locks and must return them"}}
	}
	if !x.Queued(q) {
		return nil
	}
	add := func(h filelock.Held, how string) {
		b := waits.Blocker{Kind: "file-lock", Client: fmt.Sprintf("%x", h.Owner.Client), PID: h.PID, Ino: q.Ino.String()}
		if s := x.Sessions.Find(h.Owner.Client); s != nil {
			b.Client, b.Host = s.Name(), s.Mount()
		}
		holder := fmt.Sprint("pid ", h.PID)
		if h.Job != "" {
			holder += " in job " + h.Job
		}
		b.Text = fmt.Sprintf("the file lock of %s on %s, who %s", holder, b.Host, how)
		list = append(list, b)
	}
	l, owner := q.Lock, filelock.Owner{Client: q.Session.ID(), Token: q.Lock.Owner}
	for _, h := range table(q.In).Held(l.Flock) {
		if h.Owner != owner && h.Start <= l.End && l.Start <= h.End && (h.Type == wire.LockWrite || l.Type == wire.LockWrite) {
			add(h, "holds it")
		}
	}
	if head := table(q.In).Waiting(l.Flock)[0]; list == nil && head.Req != q.ID() {
		add(head.Held, "is before it in the queue")
	}
	return list
}
