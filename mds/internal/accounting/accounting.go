// Package accounting charges requests, lock waits and the I/O that clients report to a usage.Meter.
// A Watch exists only while somebody runs `capstan top`. It only reads the rank, and has no effects.
package accounting

import (
	"github.com/capstan-fs/capstan/internal/base/usage"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/wire"
)

// Watch counts in windows. Cut ends one for requests. It takes the reports of clients, which are
// asked at that moment, until Take.
type Watch struct {
	requests *request.Pipeline
	names    names
	open     *usage.Meter
	closing  *usage.Meter // between Cut and Take
}

// New begins the first window. The caller makes the Watch the pipeline's Observer.
func New(requests *request.Pipeline, path func(dir *cache.Inode) string) *Watch {
	w := &Watch{requests: requests, names: names{requests, path}}
	w.open = usage.NewMeter(w.names, requests.Env.Now)
	return w
}

// Parking implements request.Observer.
func (w *Watch) Parking(q *request.Request, reason string) {
	w.chargeWait(q)
	if request.IsLockWait(reason) && !request.IsLockWait(q.Reason) && !q.IsInternal() {
		w.open.BeginWait(w.key(q), q.Op)
	}
}

// Ended implements request.Observer. A redirected request counts at the rank that runs it.
func (w *Watch) Ended(q *request.Request) {
	w.chargeWait(q)
	if !q.IsInternal() && !q.Redirected() {
		w.open.AddOp(w.key(q), q.Op)
	}
}

// chargeWait charges the part of the request's latest wait that lies in the open window.
func (w *Watch) chargeWait(q *request.Request) {
	if !request.IsLockWait(q.Reason) || q.IsInternal() {
		return
	}
	if ns := w.requests.Env.Now - max(q.ParkedAt(), w.open.Since()); ns > 0 {
		w.open.AddWait(w.key(q), q.Op, uint64(ns))
	}
}

func (w *Watch) key(q *request.Request) usage.Key {
	return usage.Key{Client: q.Session.ID(), UID: q.UID, PID: q.PID, Job: q.Job, Dir: w.dirOf(q.Ino)}
}

// dirOf returns ino if it is a directory, else its parent. It returns 0 for an inode that is not
// cached or has no name.
func (w *Watch) dirOf(ino wire.Ino) wire.Ino {
	in := w.requests.Cache.Inode(ino)
	if in != nil && !in.IsDir() {
		in = in.Parent()
	}
	if in == nil || in.IsSystem() {
		return 0
	}
	return in.Ino()
}

// Report takes what a client has counted.
func (w *Watch) Report(s *sessions.Session, m *wire.UsageReport) {
	meter := w.closing
	if meter == nil { // it is late
		meter = w.open
	}
	for _, row := range m.Rows[:min(len(m.Rows), wire.MaxUsageRows)] {
		k := usage.Key{Client: s.ID(), UID: row.UID, PID: row.PID, Job: row.Job, Dir: w.dirOf(row.Dir), Below: row.Below}
		switch {
		case k.Dir != 0:
		case row.Below: // an ancestor that another rank has
			k.Dir = wire.RootIno
		default:
			k.Dir = w.dirOf(row.File)
		}
		meter.Add(k, usage.Counts{IOs: row.IOs, ReadBytes: row.ReadBytes, WriteBytes: row.WriteBytes, Waits: row.Waits, WaitNs: row.WaitNs})
	}
}

// Cut begins the next window. Take must follow before the next Cut.
func (w *Watch) Cut() {
	for _, s := range w.requests.Sessions.All() {
		for _, q := range w.requests.Parked(s) {
			w.chargeWait(q)
		}
	}
	w.closing, w.open = w.open, usage.NewMeter(w.names, w.requests.Env.Now)
}

// Take returns the window that Cut has ended. The Watch does not touch it again.
func (w *Watch) Take() usage.Window {
	window := w.closing.Window(w.open.Since())
	w.closing = nil
	for _, s := range w.requests.Sessions.All() {
		if s.State() == sessions.Open && s.Features&wire.ClientUsage == 0 {
			window.OldClients++
		}
	}
	return window
}

// Reporters lists the sessions that understand a UsageAsk and are likely to read it.
func (w *Watch) Reporters() (ids []uint64) {
	for _, s := range w.requests.Sessions.All() {
		if s.State() == sessions.Open && s.Features&wire.ClientUsage != 0 {
			ids = append(ids, s.ID())
		}
	}
	return ids
}

// names implements usage.Names.
type names struct {
	requests *request.Pipeline
	path     func(*cache.Inode) string
}

func (n names) Client(id uint64) (name, host string) {
	if s := n.requests.Sessions.Find(id); s != nil {
		return s.Name(), s.Mount()
	}
	return wire.Instance{Kind: wire.KindClient, Nonce: id}.String(), ""
}

func (n names) Path(dir wire.Ino) string {
	if dir == wire.RootIno {
		return "/"
	}
	return n.path(n.requests.Cache.Inode(dir))
}
