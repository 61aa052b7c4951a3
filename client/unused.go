package client

import (
	"errors"
	"syscall"

	"github.com/capstan-fs/capstan/wire"
)

// A Removal is a name that a purge wants to unlink. The same value is passed to every attempt.
type Removal struct {
	Dir    wire.Ino
	Name   string
	Unused wire.Unused // of an inode that the caller has looked up; the client sets AgedCap

	capID    uint64 // held at capSince, when the rank could not yet tell who has the file open
	capSince int64
}

// UnlinkUnused unlinks r unless a client has the file open or has used it; see wire.Unused for the
// errors. EBUSY and EINPROGRESS may pass. An older rank answers ENOSYS. The caller checks
// permissions.
func (c *Client) UnlinkUnused(k *Caller, r *Removal) error {
	unused, err := c.conditionOf(r)
	if err != nil {
		return err
	}
	_, err = c.nameOp(k, &wire.Request{Op: wire.OpUnlink, Ino: r.Dir, Name: r.Name,
		Expect: &wire.Expect{Name: &unused.Ino, Unused: &unused}}, false)
	switch {
	case errors.Is(err, errUnexpected):
		return syscall.ECANCELED
	case errors.Is(err, syscall.EINPROGRESS):
		if err := c.ageCap(k, r); err != nil {
			return err
		}
	}
	return err
}

// conditionOf checks this client's own use, which the rank leaves to it.
func (c *Client) conditionOf(r *Removal) (wire.Unused, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	unused, in := r.Unused, c.inodes[r.Unused.Ino]
	switch {
	case in == nil:
		return unused, eSTALE
	case in.used():
		return unused, syscall.EBUSY
	case !unused.Holds(&in.attr):
		return unused, syscall.ECANCELED
	}
	if unused.AgedCap = 0; c.now()-r.capSince > 2*in.at.validity {
		unused.AgedCap = r.capID
	}
	return unused, nil
}

// ageCap notes since when the client has held its cap on the file, and gets one if it has none.
func (c *Client) ageCap(k *Caller, r *Removal) error {
	c.mu.Lock()
	defer c.unlockFlush()
	in, err := c.byIno(r.Unused.Ino)
	if err != nil {
		return err
	}
	c.ref(in)
	defer c.unref(in)
	if in.cap.id == 0 {
		err = c.fetch(k, in, wire.MaskAuth)
	}
	if in.cap.id != r.capID {
		r.capID, r.capSince = in.cap.id, c.now()
	}
	return err
}

// withUnlinkOp gives a conditional unlink the operation that no older rank runs. It is chosen for
// each send, because the rank may have been replaced. A replay has passed the check.
func withUnlinkOp(m wire.Message) wire.Message {
	r, ok := m.(*wire.Request)
	if !ok || r.Condition() == nil || r.Flags&wire.ReqReplay != 0 {
		return m
	}
	sent := *r
	sent.Op = wire.OpUnlinkUnused
	return &sent
}

// releaseUnused gives back the cap that keeps a purge from unlinking a file, unless the file is open
// or was used in a way that the rank has yet to learn of.
func (c *Client) releaseUnused(s *session, u *wire.Unused) {
	switch in := c.inodes[u.Ino]; {
	case in == nil || in.at != s || in.isDir() || !u.Holds(&in.attr):
	case in.lru == &c.idle:
		c.drop(in)
	case c.surrender(in) && c.nameDropper() == nil:
		c.prune(in.ino)
	}
	s.flushSoon()
}

// sendAtimeOf reports a queued read ahead of the release of the cap. Without the cap, nothing else
// would keep a purge from taking the file for unused.
func (c *Client) sendAtimeOf(in *Inode) {
	if in.cap.id == 0 || in.attr.Nlink == 0 {
		return
	}
	if u, queued := in.at.atimes.pending[in.ino]; queued {
		c.start(&wire.Request{Op: wire.OpAtime, Ino: in.ino, Atimes: []wire.AtimeUpdate{u}}).gone = true
	}
}
