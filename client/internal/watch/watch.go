// Package watch subscribes to the changes of inodes, and passes them on to queues. When a rank ends a
// subscription or fails over, it subscribes again, and only then reports the gap.
//
// All methods need an exclusive operation.
package watch

import (
	"cmp"
	"errors"
	"slices"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/request"
	"github.com/capstan-fs/capstan/client/internal/session"
	"github.com/capstan-fs/capstan/internal/base/changes"
	"github.com/capstan-fs/capstan/wire"
)

const (
	maxWorkers = 64 // requests in flight
	retryPause = 50 * time.Millisecond
)

// Watches are the subscriptions of one client.
type Watches struct {
	requests *request.Sender
	// vacate gives back the cap of a directory that is not in use, so that a writer can get its delegation.
	vacate func(*session.Session, []wire.Ino)

	byIno   map[wire.Ino]*subscription
	waiting []*subscription
	workers int
}

type subscription struct {
	ino      wire.Ino
	queues   []*changes.Queue
	sessions []*session.Session // whose ranks may have it
	state    state
}

type state uint8

const (
	active state = iota
	waiting
	asking
	outdated // while it was being asked for
)

// New returns an empty set.
func New(requests *request.Sender, vacate func(*session.Session, []wire.Ino)) *Watches {
	return &Watches{requests: requests, vacate: vacate, byIno: map[wire.Ino]*subscription{}}
}

// Add sends the events of an inode to q, until Remove or an event with an errno.
func (w *Watches) Add(ino wire.Ino, q *changes.Queue) {
	sub := w.byIno[ino]
	switch {
	case sub == nil && len(w.byIno) >= wire.MaxWatches:
		q.Push(changes.Event{Watched: ino, Errno: uint32(syscall.ENOSPC)})
		return
	case sub == nil:
		sub = &subscription{ino: ino}
		w.byIno[ino] = sub
		w.renew(sub)
	case sub.state == active:
		q.Push(changes.Event{Watched: ino, Gap: true})
	}
	if !slices.Contains(sub.queues, q) {
		sub.queues = append(sub.queues, q)
	}
}

// Remove undoes Add.
func (w *Watches) Remove(ino wire.Ino, q *changes.Queue) {
	sub := w.byIno[ino]
	if sub == nil {
		return
	}
	sub.queues = slices.DeleteFunc(sub.queues, func(other *changes.Queue) bool { return other == q })
	w.dropIfUnused(sub)
}

// dropIfUnused leaves a subscription that is not active to its worker, which learns where it is.
func (w *Watches) dropIfUnused(sub *subscription) {
	if len(sub.queues) > 0 || sub.state != active {
		return
	}
	delete(w.byIno, sub.ino)
	for _, s := range sub.sessions {
		if s.IsOpen() && s.Understands(wire.TWatchUpdate) {
			s.Send(&wire.WatchUpdate{Cancel: []wire.Ino{sub.ino}})
		}
	}
}

// Lost says that the rank of s has forgotten the client's subscriptions. nil stands for all ranks.
func (w *Watches) Lost(s *session.Session) {
	for _, sub := range w.byIno {
		if s == nil || sub.state == asking || slices.Contains(sub.sessions, s) {
			w.renew(sub)
		}
	}
}

func (w *Watches) renew(sub *subscription) {
	switch sub.state {
	case asking:
		sub.state = outdated
	case active:
		sub.state = waiting
		w.waiting = append(w.waiting, sub)
		if w.workers < maxWorkers {
			w.workers++
			go w.work()
		}
	}
}

func (w *Watches) work() {
	o := w.requests.Env.BeginExclusive(&op.Caller{Op: "watch"})
	defer o.End()
	for len(w.waiting) > 0 {
		sub := w.waiting[0]
		w.waiting = w.waiting[1:]
		o.Ino = sub.ino
		err := w.subscribe(o, sub)
		event := changes.Event{Watched: sub.ino, Gap: err == nil}
		if err != nil {
			errno, _ := errors.AsType[syscall.Errno](err)
			event.Errno = uint32(cmp.Or(errno, syscall.EIO))
		}
		for _, q := range sub.queues {
			q.Push(event)
		}
		if err != nil {
			sub.queues = nil
		}
		sub.state = active
		w.dropIfUnused(sub)
	}
	w.workers--
}

// subscribe asks until nothing has moved or failed over meanwhile.
func (w *Watches) subscribe(o *op.Op, sub *subscription) error {
	for len(sub.queues) > 0 {
		sub.state = asking
		err := w.ask(o, sub)
		again := err == nil && sub.state == outdated || errors.Is(err, syscall.EAGAIN) || errors.Is(err, op.ErrLost)
		if !again {
			return err
		}
		o.Unlocked(func() { time.Sleep(retryPause) })
	}
	return nil
}

func (w *Watches) ask(o *op.Op, sub *subscription) error {
	defer o.Unlock(o.Mark())
	first := w.requests.Send(o, &wire.Request{Op: wire.OpWatch, Ino: sub.ino})
	if err := w.finish(o, sub, first); err != nil {
		return err
	}
	for _, frag := range first.Reply.Fragments {
		cl := w.requests.For(o, &wire.Request{Op: wire.OpWatch, Ino: frag.Ino})
		w.requests.Restart(cl, w.requests.Sessions.With(frag.At), frag.Ino)
		if err := w.finish(o, sub, cl); errors.Is(err, syscall.ESTALE) {
			return syscall.EAGAIN // the fragment has returned
		} else if err != nil {
			return err
		}
	}
	return nil
}

func (w *Watches) finish(o *op.Op, sub *subscription, cl *request.Call) error {
	err := w.requests.Finish(o, cl)
	if err == nil && !slices.Contains(sub.sessions, cl.Session) {
		sub.sessions = append(sub.sessions, cl.Session)
	}
	return err
}

// OnNotice takes a rank's message, and acknowledges it.
func (w *Watches) OnNotice(s *session.Session, m *wire.WatchNotice) {
	ack := &wire.WatchUpdate{Ack: true}
	var events []changes.Event
	for _, batch := range m.Batches {
		if w.byIno[batch.Watched] == nil {
			ack.Cancel = append(ack.Cancel, batch.Watched)
		} else {
			events = w.decode(s, batch, events)
		}
	}
	s.Send(ack)
	if len(m.Batches) > 1 {
		slices.SortStableFunc(events, func(a, b changes.Event) int { // a directory's event before the inode's own
			return cmp.Or(cmp.Compare(a.Change.Seq, b.Change.Seq), cmp.Compare(b.Change.Name, a.Change.Name))
		})
	}
	w.distribute(events)
	for _, ino := range m.Ended {
		if sub := w.byIno[ino]; sub != nil {
			w.renew(sub)
		}
	}
}

func (w *Watches) decode(s *session.Session, batch wire.ChangeBatch, events []changes.Event) []changes.Event {
	var list wire.ChangeList
	if err := wire.Unmarshal(batch.Encoded, &list); err != nil {
		w.requests.Env.Log.Error().Err(err).Stringer("ino", batch.Watched).Msg("decode the changes of a watched inode")
		return append(events, changes.Event{Watched: batch.Watched, Gap: true})
	}
	othersWrite := false
	events = slices.Grow(events, len(list.Changes))
	for _, c := range list.Changes {
		e := changes.Event{Watched: batch.Watched, Change: c, Local: c.Author == w.requests.Sessions.Instance.Nonce}
		e.Change.Author = 0 // users are not told of sessions
		if c.Name == "" && c.Kinds&wire.ChangeRemoved != 0 {
			e.Errno = uint32(syscall.ESTALE)
		}
		othersWrite = othersWrite || c.Name != "" && !e.Local
		events = append(events, e)
	}
	if othersWrite {
		w.vacate(s, []wire.Ino{batch.Watched})
	}
	return events
}

// distribute gives each queue its events at once, so that no consumer sees half of a rename.
func (w *Watches) distribute(events []changes.Event) {
	byQueue := map[*changes.Queue][]changes.Event{}
	for _, e := range events {
		sub := w.byIno[e.Watched]
		if sub == nil {
			continue
		}
		for _, q := range sub.queues {
			byQueue[q] = append(byQueue[q], e)
		}
		if e.Errno != 0 {
			sub.queues = nil
			w.dropIfUnused(sub)
		}
	}
	for q, list := range byQueue {
		q.Push(list...)
	}
}
