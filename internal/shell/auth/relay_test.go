package auth_test

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/internal/shell/auth"
	"github.com/capstan-fs/capstan/monc"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

// firewall loses all that a host sends, except to the addresses that it allows.
type firewall struct {
	msgr.Network
	allowed sync.Map
}

func (f *firewall) Dial(ctx context.Context, addr string) (net.Conn, error) {
	if _, ok := f.allowed.Load(addr); !ok {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	nc, err := f.Network.Dial(ctx, addr)
	return filtered{nc, f, addr}, err
}

type filtered struct {
	net.Conn
	by   *firewall
	addr string
}

func (c filtered) Write(b []byte) (int, error) {
	if _, ok := c.by.allowed.Load(c.addr); !ok {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

// behindFollower connects a host with the key "web" that reaches one follower.
func (q *quorum) behindFollower() (_ *firewall, follower string, _ *auth.Network, _ *monc.Client) {
	q.create(web)
	follower = map[string]string{"a": "mem:b", "b": "mem:c", "c": "mem:a"}[q.leader()]
	wall := &firewall{Network: q.wire}
	wall.allowed.Store(follower, true)
	n, err := auth.ToolNetwork(wall, q.file("web"), zerolog.Nop())
	check(q.t, err)
	mons, err := q.dial(n)
	check(q.t, err)
	q.t.Cleanup(mons.Close)
	return wall, follower, n.(*auth.Network), mons
}

// ask returns the text of the command's error, and how long it took on the fake clock.
func (q *quorum) ask(mons *monc.Client, words string) (string, time.Duration) {
	q.t.Helper()
	began := time.Now()
	reply, err := mons.Call(q.ctx(), &wire.MonCommand{Args: []byte(words)})
	check(q.t, err)
	return reply.(*wire.MonCommandReply).Text, time.Since(began)
}

func TestARelayedHostHasItsOwnRightsWithEachLeader(t *testing.T) {
	withQuorum(t, func(t *testing.T, q *quorum) {
		_, _, _, mons := q.behindFollower()
		for range 3 {
			if refusal, took := q.ask(mons, `["df"]`); refusal != "" || took > 5*time.Second {
				t.Errorf("df: %q after %v", refusal, took)
			}
			if refusal, _ := q.ask(mons, `["osd","dump"]`); refusal == "" {
				t.Error("a client key has run an administrator's command")
			}
			q.failOver()
		}
	})
}

func TestARelayedHostLeavesASilentRelayAndReturnsToTheLeader(t *testing.T) {
	withQuorum(t, func(t *testing.T, q *quorum) {
		wall, first, _, mons := q.behindFollower()
		leader := "mem:" + q.leader()
		wall.allowed.Clear()
		for _, addr := range monAddrs {
			if addr != first && addr != leader {
				wall.allowed.Store(addr, true)
			}
		}
		if _, took := q.ask(mons, `["df"]`); took > 2*time.Second {
			t.Errorf("the change to the other follower took %v", took)
		}
		wall.allowed.Store(leader, true)
		time.Sleep(time.Minute)
		wall.allowed.Range(func(addr, _ any) bool {
			if addr != leader {
				wall.allowed.Delete(addr)
			}
			return true
		})
		if _, took := q.ask(mons, `["df"]`); took > 0 {
			t.Errorf("it still depended on a follower: a command took %v", took)
		}
	})
}

func TestARelayedHostFollowsANewCA(t *testing.T) {
	withQuorum(t, func(t *testing.T, q *quorum) {
		_, _, mount, mons := q.behindFollower()
		var exchanged atomic.Bool
		defer mount.HoldTickets(func(_ uint64, exchange func([]*wire.FileTicket) ([]*wire.FileTicket, error)) error {
			_, err := exchange([]*wire.FileTicket{{}})
			exchanged.Store(err == nil)
			return err
		})()
		ca := q.begin()
		time.Sleep(time.Minute)
		q.retire(ca, false)
		if refusal, _ := q.ask(mons, `["df"]`); refusal != "" || !exchanged.Load() {
			t.Errorf("df: %q; tickets exchanged: %v", refusal, exchanged.Load())
		}
	})
}
