package client

import "github.com/capstan-fs/capstan/wire"

// Pages without a base must be written back before another host may write. But the kernel writes
// none back while a truncation is unanswered (F4), and the rank may have queued that truncation
// behind the other host's revoke. The kernel then gets its reply first. The request is queued ahead
// of the revoke's answer, and local calls on the file wait for its result.

// revokeAwaitsTruncate reports whether a revoke may wait for the pages despite a truncation.
func (m *mapping) revokeAwaitsTruncate() bool { return m.hasBaseless() && m.keepsData }

// sendTruncate sends r and waits for the reply. A nil call without an error is an early reply.
func (c *Client) sendTruncate(k *Caller, in *Inode, r *wire.Request) (*call, error) {
	if !in.mapping.revokeAwaitsTruncate() {
		return c.do(k, r)
	}
	r.UID, r.GID, r.PID = k.UID, k.GID, k.PID
	cl, oldSize := c.start(r), in.attr.Size
	var result error
	waiting := true
	in.truncating = true
	in.save()
	c.ref(in)
	go func() {
		c.mu.Lock()
		defer c.unlockFlush()
		defer c.unref(in)
		result = c.finish(&Caller{Op: "SETATTR", Ino: in.ino}, cl)
		in.truncating = false
		defer in.save()
		in.blocks.forget()
		in.changed.wake()
		if waiting {
			return
		}
		c.doneWith(cl)
		if result != nil {
			in.attr.Size, in.behind = oldSize, true
			in.fresh &^= wire.MaskFile
			in.lose(result)
			c.log.Error().Err(result).Stringer("ino", in.ino).Msg("a truncation failed after its reply: fsync and close say so")
		}
	}()
	var err error
	for in.truncating && !in.paging.revoking && err == nil {
		k.why = reason{kind: waitRequest, call: cl}
		err = c.await(k, in.changed.wait())
	}
	if waiting = false; in.truncating {
		return nil, err
	}
	return cl, result
}

// awaitTruncate waits for the result of a truncation that was answered early.
func (c *Client) awaitTruncate(k *Caller, in *Inode) error {
	for in.truncating {
		k.why = reason{kind: waitTurn, ino: in.ino}
		if err := c.await(k, in.changed.wait()); err != nil {
			return err
		}
	}
	return nil
}
