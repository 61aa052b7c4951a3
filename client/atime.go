package client

import (
	"errors"
	"maps"
	"slices"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/wire"
)

// Access times are lazy. A read changes the cached time at once; the rank hears of it in a batch
// and tells the other clients that cache the inode. No reader waits, and no cap is revoked.

const (
	atimeDelay = 250 * time.Millisecond
	// maxPendingAtimes bounds the queue of one rank. While it is full, reads go unrecorded.
	maxPendingAtimes = 1 << 17
)

// atimeQueue holds the reads that a rank has not been told of.
type atimeQueue struct {
	pending map[wire.Ino]wire.AtimeUpdate
	sending bool // sendAtimes runs or is scheduled
	idle    event
	timer   *time.Timer // runs sendAtimes
}

// Accessed records a read of ino: always with strict, else by the relatime rule.
func (c *Client) Accessed(ino wire.Ino, strict bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if in := c.inodes[ino]; in != nil {
		c.accessed(in, strict)
	}
}

// AccessedIfCached records a read that the kernel may serve without a READ: from its page cache,
// or because it begins at the end of the file. opening: so far the file has only been opened.
func (c *Client) AccessedIfCached(f *File, opening, strict bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	empty := f.in.attr.Size == 0
	if !opening || empty && !f.Direct || !empty && f.Keep && f.in.pages {
		c.accessed(f.in, strict)
	}
}

// AtimeMayMove reports whether a read of f now would be recorded.
func (c *Client) AtimeMayMove(f *File, strict bool) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return strict || f.in.attr.AtimeDue(wire.TimeOf(time.Now())) || c.mayAttr(f.in, wire.MaskFile) == NoRight
}

func (c *Client) accessed(in *Inode, strict bool) {
	now := wire.TimeOf(time.Now())
	due := strict || in.attr.AtimeDue(now)
	if !due && c.mayAttr(in, wire.MaskFile) != NoRight {
		return
	}
	// Without current times the rank decides.
	u := wire.AtimeUpdate{Ino: in.ino, Atime: now, TimeSeq: in.timeSeq, Strict: due}
	if !in.at.queueAtime(u) {
		return
	}
	if due {
		in.attr.Atime = wire.MaxTime(in.attr.Atime, now)
	}
}

func (s *session) queueAtime(u wire.AtimeUpdate) bool {
	q := &s.atimes
	if old, queued := q.pending[u.Ino]; queued && old.Strict && (!u.Strict || wire.MaxTime(old.Atime, u.Atime) == old.Atime) {
		return true
	}
	if len(q.pending) >= maxPendingAtimes {
		return false
	}
	if q.pending == nil {
		q.pending = map[wire.Ino]wire.AtimeUpdate{}
	}
	if q.pending[u.Ino] = u; !q.sending {
		q.sending = true
		q.timer = time.AfterFunc(atimeDelay, s.sendAtimes)
	}
	return true
}

// sendAtimes sends what is queued, one batch at a time.
func (s *session) sendAtimes() {
	c, q := s.c, &s.atimes
	c.mu.Lock()
	defer c.unlockFlush()
	todo := slices.Collect(maps.Values(q.pending))
	q.pending = nil
	for batch := range slices.Chunk(todo, wire.MaxAtimes) {
		for len(batch) > 0 {
			batch = s.sendAtimeBatch(batch)
		}
	}
	if q.sending = len(q.pending) > 0; q.sending {
		q.timer = time.AfterFunc(atimeDelay, s.sendAtimes)
	}
	q.idle.wake()
}

// sendAtimeBatch settles at least the first update, and returns those that must be sent again.
func (s *session) sendAtimeBatch(batch []wire.AtimeUpdate) (again []wire.AtimeUpdate) {
	first := batch[0].Ino
	cl, err := s.c.do(&Caller{Op: "atime", Ino: first}, &wire.Request{Op: wire.OpAtime, Ino: first, Atimes: batch})
	switch {
	case errors.Is(err, eSTALE): // deleted
		return batch[1:]
	case errors.Is(err, syscall.ENOSYS), errors.Is(err, syscall.ENOSPC), errors.Is(err, ErrClosed):
		return nil // a rank of the first release, a full volume, or the end
	case err != nil:
		s.c.log.Warn().Err(err).Int("files", len(batch)).Msg("access times were not stored")
		return nil
	}
	skipped := slices.Sorted(slices.Values(cl.reply.Skipped))
	for i, u := range batch {
		if _, found := slices.BinarySearch(skipped, u.Ino); found && i > 0 {
			again = append(again, u)
		} else if found {
			s.queueAtime(u)
		}
	}
	return again
}

// syncAtimes waits for the round of batches under way, and for that of the reads queued so far.
func (c *Client) syncAtimes(k *Caller) error {
	for _, s := range slices.Clone(c.sessions) {
		for round := 0; round < 2 && s.atimes.sending && s.state == sessOpen; round++ {
			if s.atimes.timer.Stop() {
				go s.sendAtimes()
			}
			k.why = reason{kind: waitSafe, rank: s.num}
			if err := c.await(k, s.atimes.idle.wait()); err != nil {
				return err
			}
		}
	}
	return nil
}

// keepAtime undoes the step back that attributes from before a queued read would make.
func (in *Inode) keepAtime(atime wire.Time, timeSeq uint32) {
	if in.timeSeq == timeSeq && atime != (wire.Time{}) {
		in.attr.Atime = wire.MaxTime(in.attr.Atime, atime)
	}
}

// onAtimeNotice takes new access times in and makes the kernel ask for them. Its pages stay.
func (c *Client) onAtimeNotice(m *wire.AtimeNotice) {
	var cached []wire.Ino
	for _, u := range m.Atimes {
		if in := c.inodes[u.Ino]; in != nil {
			in.keepAtime(u.Atime, u.TimeSeq)
			if in.attrUntil > c.now() {
				cached = append(cached, u.Ino)
			}
		}
	}
	if n := c.notifier; n != nil && len(cached) > 0 {
		go func() {
			for _, ino := range cached {
				n.Attrs(ino)
			}
		}()
	}
}

// carryAtime keeps a queued read valid over a setattr of ours that leaves the access time alone.
func (in *Inode) carryAtime(set wire.SetMask) {
	pending := in.at.atimes.pending
	switch u, queued := pending[in.ino]; {
	case set&(wire.SetAtime|wire.SetAtimeNow) != 0:
		delete(pending, in.ino)
	case queued && u.Strict && in.timeSeq-u.TimeSeq <= 2: // a truncation may set mtime twice
		u.TimeSeq = in.timeSeq
		pending[in.ino] = u
		in.keepAtime(u.Atime, u.TimeSeq)
	}
}
