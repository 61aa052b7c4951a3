package client

import (
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

// closes tracks the locks of closed files until the rank has dropped them.
type closes struct {
	drain   func(wire.Ino)       // see SetCloseDrain
	unlocks map[wire.Ino][]*call // unanswered, and nobody waits for them
}

func (t *closes) add(cl *call) {
	if t.unlocks == nil {
		t.unlocks = map[wire.Ino][]*call{}
	}
	t.unlocks[cl.req.Ino] = append(t.unlocks[cl.req.Ino], cl)
}

func (t *closes) remove(cl *call) {
	ino := cl.req.Ino
	if rest := slices.DeleteFunc(t.unlocks[ino], func(x *call) bool { return x == cl || x.ended() }); len(rest) > 0 {
		t.unlocks[ino] = rest
	} else {
		delete(t.unlocks, ino)
	}
}

// SetCloseDrain sets the function that returns when UnlockOwner has been called for every file
// of the inode that was closed before. It is called without a lock of this package.
func (c *Client) SetCloseDrain(drain func(wire.Ino)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closes.drain = drain
}

// orderAfterUnlocks keeps a request behind the unlocks of closed files. With several ranks the
// session's order is not enough: it would overtake an unlock that is redirected.
func (c *Client) orderAfterUnlocks(k *Caller, ino wire.Ino) error {
	if len(c.sessions) == 1 {
		return nil
	}
	return c.awaitUnlocks(k, ino)
}

// awaitUnlocks waits for the answers to the unlocks of closed files.
func (c *Client) awaitUnlocks(k *Caller, ino wire.Ino) error {
	for _, cl := range slices.Clone(c.closes.unlocks[ino]) {
		k.why = reason{kind: waitRequest, call: cl}
		if err := c.await(k, cl.done); err != nil {
			return err
		}
	}
	return nil
}

// onLockProbe acknowledges when the locks of all closed files of the inode are dropped.
func (s *session) onLockProbe(m *wire.LockProbe) {
	c, link, drain := s.c, s.linkGen, s.c.closes.drain
	go func() {
		if drain != nil {
			drain(m.Ino)
		}
		c.mu.Lock()
		defer c.unlockFlush()
		closed := c.awaitUnlocks(&Caller{Op: "lock probe", Ino: m.Ino}, m.Ino) != nil
		if !closed && link == s.linkGen {
			s.send(0, &wire.LockProbeAck{Seq: m.Seq})
		}
	}()
}
