package locksvc

import (
	"fmt"

	"github.com/capstan-fs/capstan/mds/filelock"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/waits"
	"github.com/capstan-fs/capstan/wire"
)

// Info has the fields of mds.FileLockInfo.
type Info struct {
	Kind, Client, Host, Owner string
	PID                       uint32
	Type                      string
	Start, End, Ticket        uint64
	Waiting                   bool
	Thread                    uint32
	WaitsMs                   int64
	Told                      bool
}

// Dump lists the grants and queues of a file.
func (x *Service) Dump(in *cache.Inode) (list []Info) {
	if table(in) == nil {
		return nil
	}
	for _, kind := range []string{"fcntl", "flock"} {
		for _, h := range table(in).Held(kind == "flock") {
			list = append(list, x.info(kind, h))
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

func (x *Service) info(kind string, h filelock.Held) Info {
	f := Info{Kind: kind, Client: fmt.Sprintf("%x", h.Owner.Client), Owner: fmt.Sprintf("%x", h.Owner.Token),
		PID: h.PID, Type: filelock.TypeName(h.Type), Start: h.Start, End: h.End, Ticket: h.Ticket}
	if s := x.Sessions.Find(h.Owner.Client); s != nil {
		f.Client, f.Host = s.Name(), s.Host
	}
	return f
}

// Blockers names the holders that a queued request waits for, or else the head of its queue.
func (x *Service) Blockers(q *request.Request) (list []waits.Blocker) {
	if !x.Queued(q) {
		return nil
	}
	add := func(h filelock.Held, how string) {
		b := waits.Blocker{Kind: "file-lock", Client: fmt.Sprintf("%x", h.Owner.Client), PID: h.PID, Ino: q.Ino.String()}
		if s := x.Sessions.Find(h.Owner.Client); s != nil {
			b.Client, b.Host = s.Name(), s.Mount()
		}
		b.Text = fmt.Sprintf("the file lock of pid %d on %s, who %s", h.PID, b.Host, how)
		list = append(list, b)
	}
	l, owner := q.Lock, filelock.Owner{Client: q.Session.ID(), Token: q.Lock.Owner}
	for _, h := range table(q.In).Held(l.Flock) {
		if h.Owner != owner && h.Start <= l.End && l.Start <= h.End && (h.Type == wire.LockWrite || l.Type == wire.LockWrite) {
			add(h, fmt.Sprintf("holds it since ticket %d", h.Ticket))
		}
	}
	if head := table(q.In).Waiting(l.Flock)[0]; list == nil && head.Req != q.ID() {
		add(head.Held, "is before it in the queue")
	}
	return list
}
