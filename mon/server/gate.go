package server

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

// A monitor stops at a log entry that it cannot read. So the first change of a new protocol level
// enters the log only after every member of the quorum has announced that level. From then on the
// state requires the level: nobody is asked again, and older monitors cannot join.

// propose hands c to Raft, unless some monitor could not read it.
func (d *Daemon) propose(c mon.Change) raft.ApplyFuture {
	if err := d.requireLevel(mon.LevelOf(c)); err != nil {
		d.log.Warn().Err(err).Stringer("change", c).Msg("change refused")
		return refusedFuture{err}
	}
	return d.raft.Load().Apply(mon.EncodeChange(c), 0)
}

type refusedFuture struct{ err error }

func (f refusedFuture) Error() error { return f.err }
func (refusedFuture) Index() uint64  { return 0 }
func (refusedFuture) Response() any  { return nil }

// requireLevel returns a *mon.Refused unless all monitors, other than those named in except, have
// the level. It may wait for askTimeout, so the caller must not hold d.mu.
func (d *Daemon) requireLevel(level wire.Level, except ...string) error {
	state := d.fsm.now()
	if state.Requires(level) || state.OSD.Epoch == 0 { // the monitors of a new cluster are of one release
		return nil
	}
	members := d.Quorum()
	problems := make([]string, len(members))
	var wg sync.WaitGroup
	for i, m := range members {
		name := nameOf(m.Member)
		if name == d.cfg.Name || slices.Contains(except, name) {
			continue
		}
		wg.Go(func() {
			info, _ := state.Mon.ByName(name) // without an address the dial fails
			if has, err := d.levelOf(name, info.Addr); err != nil {
				problems[i] = fmt.Sprintf("start mon.%s, whose level is unknown (%v)", name, err)
			} else if has < level {
				problems[i] = fmt.Sprintf("upgrade mon.%s, which has level %d", name, has)
			}
		})
	}
	wg.Wait()
	if problems = slices.DeleteFunc(problems, func(p string) bool { return p == "" }); len(problems) == 0 {
		return nil
	}
	return &mon.Refused{Errno: mon.EOPNOTSUPP,
		Text: fmt.Sprintf("this needs protocol level %d on every monitor: %s", level, strings.Join(problems, "; "))}
}

func (d *Daemon) levelOf(name, addr string) (wire.Level, error) {
	ctx, cancel := context.WithTimeout(d.ctx, askTimeout)
	defer cancel()
	c, err := msgr.DialCaller(ctx, d.cfg.Net, addr, d.self, nil)
	if err != nil {
		return 0, err
	}
	defer c.Close()
	reply, _, err := c.Call(ctx, &wire.MonHello{Name: d.cfg.Name})
	if err != nil {
		return 0, err
	}
	// An older monitor may advertise a wildcard address, which leads to this one.
	if s, ok := reply.(*wire.MonStanding); !ok || s.Name != name {
		return 0, fmt.Errorf("another daemon answers at %s", addr)
	}
	return c.Conn().Level(), nil
}

// refuseOldJoiner answers a monitor that could not read the state; it returns nil for others.
func (d *Daemon) refuseOldJoiner(c *msgr.Conn, m *wire.MonJoin) *wire.MonJoined {
	need := d.fsm.now().Level
	if c.Level() >= need {
		return nil
	}
	return &wire.MonJoined{Errno: mon.EOPNOTSUPP,
		Text: fmt.Sprintf("the cluster needs protocol level %d: upgrade mon.%s, which has level %d", need, m.Name, c.Level())}
}
