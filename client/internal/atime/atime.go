// Package atime keeps access times lazily. A read changes the cached time at once. The rank hears of it
// in a batch, and tells the other clients that cache the inode. No reader waits, and no cap is revoked.
package atime

import (
	"errors"
	"maps"
	"slices"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/lock"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/request"
	"github.com/capstan-fs/capstan/client/internal/session"
	"github.com/capstan-fs/capstan/wire"
)

const (
	delay = 250 * time.Millisecond
	// maxPending bounds the queue of one rank. While it is full, reads go unrecorded.
	maxPending = 1 << 17
)

// Times has a queue for each rank.
type Times struct {
	Inodes   *inode.Table
	Requests *request.Sender
	ranks    [wire.MaxRanks]queue
}

type queue struct {
	mu      lock.Leaf
	pending map[wire.Ino]wire.AtimeUpdate
	timer   *time.Timer // set while send runs or is due
	idle    op.Event
}

func (t *Times) lock(s *session.Session) *queue {
	q := &t.ranks[s.Rank]
	q.mu.Lock()
	return q
}

// Accessed records a read: always with strict, else by the relatime rule.
func (t *Times) Accessed(in *inode.Inode, strict bool) {
	now := in.Wall()
	due := strict || in.Attr.AtimeDue(now)
	if !due && in.Knows(wire.MaskFile) { // without current times the rank decides
		return
	}
	if t.add(in.At, wire.AtimeUpdate{Ino: in.Ino, Atime: now, TimeSeq: in.TimeSeq, Strict: due}) && due {
		in.KeepAtime(now, in.TimeSeq)
	}
}

func (t *Times) add(s *session.Session, u wire.AtimeUpdate) bool {
	q := t.lock(s)
	defer q.mu.Unlock()
	switch old, queued := q.pending[u.Ino]; {
	case queued && old.Strict && (!u.Strict || !old.Atime.Before(u.Atime)):
		return true
	case len(q.pending) >= maxPending:
		return false
	case q.pending == nil:
		q.pending = map[wire.Ino]wire.AtimeUpdate{}
	}
	q.pending[u.Ino] = u
	if q.timer == nil {
		q.timer = time.AfterFunc(delay, func() { t.send(s) })
	}
	return true
}

// send sends what is queued, one batch at a time.
func (t *Times) send(s *session.Session) {
	o := t.Inodes.Env.Begin(&op.Caller{Op: "atime"})
	defer o.End()
	o.Background = true
	q := t.lock(s)
	todo := q.pending
	q.pending = nil
	q.mu.Unlock()
	for batch := range slices.Chunk(slices.Collect(maps.Values(todo)), wire.MaxAtimes) {
		for len(batch) > 0 {
			batch = t.sendBatch(o, s, batch)
		}
	}
	defer t.lock(s).mu.Unlock()
	q.idle.Wake()
	if len(q.pending) > 0 {
		q.timer.Reset(delay)
	} else {
		q.timer = nil
	}
}

// sendBatch settles at least the first update, and returns those that must be sent again.
func (t *Times) sendBatch(o *op.Op, s *session.Session, batch []wire.AtimeUpdate) (again []wire.AtimeUpdate) {
	o.Ino = batch[0].Ino
	m, err := t.Requests.Ask(o, &wire.Request{Op: wire.OpAtime, Ino: o.Ino, Atimes: batch})
	switch {
	case errors.Is(err, syscall.ESTALE): // deleted
		return batch[1:]
	case errors.Is(err, syscall.ENOSYS), errors.Is(err, syscall.ENOSPC), errors.Is(err, op.ErrClosed):
		return nil // a rank of version 0.1.0, a full volume, or the end
	case err != nil:
		t.Inodes.Env.Log.Warn().Err(err).Int("files", len(batch)).Msg("access times were not stored")
		return nil
	}
	skipped := slices.Sorted(slices.Values(m.Skipped))
	for i, u := range batch {
		if _, found := slices.BinarySearch(skipped, u.Ino); found && i > 0 {
			again = append(again, u)
		} else if found {
			t.add(s, u)
		}
	}
	return again
}

// Sync waits for the batches under way, and for those of the reads queued so far.
func (t *Times) Sync(o *op.Op) error {
	for _, s := range t.Inodes.Sessions.All() {
		for round := 0; round < 2 && s.IsOpen(); round++ {
			q := t.lock(s)
			busy, idle := q.timer != nil, q.idle.Next()
			if busy && q.timer.Stop() {
				go t.send(s)
			}
			q.mu.Unlock()
			if !busy {
				break
			}
			if err := o.Wait(op.Reason{Kind: op.ForJournal, Rank: s.Rank}, idle); err != nil {
				return err
			}
		}
	}
	return nil
}

// OnNotice takes new access times, and returns the inodes whose attributes the kernel must forget.
func (t *Times) OnNotice(o *op.Op, m *wire.AtimeNotice) (cached []wire.Ino) {
	for _, u := range m.Atimes {
		t.Inodes.Visit(o, u.Ino, func(in *inode.Inode) {
			in.KeepAtime(u.Atime, u.TimeSeq)
			if in.KernelTrustsAttrs() {
				cached = append(cached, u.Ino)
			}
		})
	}
	return cached
}

// Carry keeps a queued read valid over a setattr of this client that leaves the access time alone.
func (t *Times) Carry(in *inode.Inode, set wire.SetMask) {
	q := t.lock(in.At)
	defer q.mu.Unlock()
	switch u, queued := q.pending[in.Ino]; {
	case set&(wire.SetAtime|wire.SetAtimeNow) != 0:
		delete(q.pending, in.Ino)
	case queued && u.Strict && in.TimeSeq-u.TimeSeq <= 2: // a truncation may set mtime twice
		u.TimeSeq = in.TimeSeq
		q.pending[in.Ino] = u
		in.KeepAtime(u.Atime, u.TimeSeq)
	}
}

// BeforeRelease reports a queued read ahead of the release of the cap. Without the cap, nothing else
// would keep a purge from taking the file for unused.
func (t *Times) BeforeRelease(in *inode.Inode) {
	if in.Cap.ID() == 0 {
		return
	}
	q := t.lock(in.At)
	u, queued := q.pending[in.Ino]
	if in.Attr.Nlink == 0 { // its rank would refuse the batch that it heads
		delete(q.pending, in.Ino)
		queued = false
	}
	q.mu.Unlock()
	if queued {
		t.Requests.Tell(&wire.Request{Op: wire.OpAtime, Ino: in.Ino, Atimes: []wire.AtimeUpdate{u}}, in)
	}
}
