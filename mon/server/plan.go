package server

import (
	"errors"
	"fmt"

	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

// planned answers a command whose change takes long to work out, beside the leader's steps. The
// caller holds d.mu.
func (d *Daemon) planned(c *msgr.Conn, f *msgr.Frame) bool {
	m, ok := f.Msg.(*wire.MonCommand)
	if !ok {
		return false
	}
	plan := d.leader.Plan(m)
	if plan == nil {
		return false
	}
	if !d.planning.TryLock() { // the second plan would be for a map that the first changes
		_ = c.Send(f.Tid, &wire.MonCommandReply{Errno: mon.EAGAIN, Text: "the monitor is planning another drain"})
		return true
	}
	tid := f.Tid
	d.loop(func() {
		change, err := plan()
		if err == nil {
			err = d.commit(change)
		}
		d.planning.Unlock()
		_ = c.SendNow(tid, d.commandReply(change, err)) // a peer whose connection broke asks again
	})
	return true
}

// commandReply answers a command that the shell has committed, or failed to.
func (d *Daemon) commandReply(change mon.Change, err error) wire.Message {
	if refused, ok := errors.AsType[*mon.Refused](err); ok {
		return &wire.MonCommandReply{Errno: refused.Errno, Text: refused.Text}
	}
	if err != nil {
		d.log.Info().Err(err).Stringer("change", change).Msg("left to the next leader")
		return &wire.MonNotLeader{Leader: d.leaderAddr()}
	}
	return &wire.MonCommandReply{JSON: fmt.Appendf(nil, `{"done":%q}`, change)}
}
