package monc

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

// stubMonitor answers everything with its reply, or not at all.
type stubMonitor struct {
	reply  atomic.Pointer[wire.Message]
	closed atomic.Int32
}

func (m *stubMonitor) answer(reply wire.Message) { m.reply.Store(&reply) }
func (m *stubMonitor) Closed(*msgr.Conn, error)  { m.closed.Add(1) }

func (m *stubMonitor) Frames(c *msgr.Conn, batch []msgr.Frame) {
	for _, f := range batch {
		if reply := *m.reply.Load(); reply != nil {
			_ = c.Send(f.Tid, reply) // the client may have left
		}
	}
}

func mapsWithRankAt(epoch wire.Epoch, addr string) *wire.MonMaps {
	fs := (&clustermap.FSMap{Epoch: epoch}).Clone()
	fs.Ranks[0] = clustermap.RankInfo{Daemon: clustermap.DaemonInfo{Addr: addr}}
	return &wire.MonMaps{FSMap: fs.Encode()}
}

func TestClientLeavesASilentMonitorOnlyForAnotherLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net, addrs := msgr.NewMemory(), []string{"mem:a", "mem:b"}
		var mons [2]stubMonitor
		for i, addr := range addrs {
			l, err := net.Listen(addr)
			if err != nil {
				t.Fatal(err)
			}
			defer msgr.Serve(l, msgr.Peer{Addr: addr}, func(*msgr.Conn) msgr.Handler { return &mons[i] }, zerolog.Nop()).Close()
		}
		mons[0].answer(mapsWithRankAt(1, "mem:old"))
		mons[1].answer(&wire.MonNotLeader{Leader: addrs[0]})
		c, err := Dial(t.Context(), Config{Net: net, Addrs: addrs})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		dial, cancel := c.WhileRankAt(context.Background(), "mem:old")
		defer cancel()

		mons[0].answer(nil)
		time.Sleep(2 * time.Second)
		if mons[0].closed.Load() > 0 || dial.Err() != nil {
			t.Fatal("it gave up a slow leader, or a dial to the rank")
		}
		mons[1].answer(mapsWithRankAt(2, "mem:new"))
		time.Sleep(2 * seekEvery)
		if epoch := c.FSMap().Epoch; epoch != 2 || dial.Err() == nil {
			t.Errorf("it has FSMap %d, and the dial to the old rank has error %v", epoch, dial.Err())
		}
	})
}
