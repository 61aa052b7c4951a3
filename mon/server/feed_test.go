package server_test

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/mon/server"
	"github.com/capstan-fs/capstan/monc"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

// narrow is a network whose diallers read slowly once the hello is over.
type narrow struct {
	msgr.Network
	pause time.Duration // before each read of up to 4 KiB
	ctx   context.Context
	read  atomic.Int64 // bytes
}

type narrowConn struct {
	net.Conn
	of      *narrow
	greeted bool
}

func (n *narrow) Dial(ctx context.Context, addr string) (net.Conn, error) {
	c, err := n.Network.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	return &narrowConn{Conn: c, of: n}, nil
}

func (c *narrowConn) Read(b []byte) (int, error) {
	if c.greeted {
		select {
		case <-time.After(c.of.pause):
		case <-c.of.ctx.Done():
		}
	}
	c.greeted = true
	n, err := c.Conn.Read(b[:min(len(b), 4<<10)])
	c.of.read.Add(int64(n))
	return n, err
}

// withLargeMap runs a test in virtual time, with a monitor whose OSDMap is larger than a stream's buffer.
func withLargeMap(t *testing.T, test func(t *testing.T, network msgr.Network, mapBytes int64)) {
	synctest.Test(t, func(t *testing.T) {
		network, set := msgr.NewMemory(), mon.Defaults()
		set.OSDSilence = int64(time.Hour)
		d, err := server.Start(t.Context(), server.Config{Net: network, Dir: t.TempDir(), Name: "a", Addr: "mem:mon.a", Cluster: cluster,
			Size: 1, DataPGs: 8192, Settings: set, Log: zerolog.Nop()})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			if err := d.Close(); err != nil {
				t.Error(err)
			}
		})
		c := mustDial(t, network)
		if _, err := c.Call(t.Context(), &wire.OSDBoot{UUID: wire.UUID{9}, Instance: wire.Instance{Kind: wire.KindOSD, Nonce: 1}, Addr: "mem:osd.0", Total: 1 << 30}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		test(t, network, int64(len(c.OSDMap().Encode())))
	})
}

var mountPeer = msgr.Peer{Instance: wire.Instance{Kind: wire.KindClient, Nonce: 1}, Cluster: cluster}

func mustDial(t *testing.T, network msgr.Network) *monc.Client {
	t.Helper()
	c, err := monc.Dial(t.Context(), monc.Config{Net: network, Addrs: []string{"mem:mon.a"}, Self: mountPeer, Patience: 2 * time.Second})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

// subscriber asks for whole maps on a bare connection of some level. It returns the messages that arrive.
func subscriber(t *testing.T, network msgr.Network, level wire.Level) (*msgr.Conn, messages) {
	t.Helper()
	arrived := make(messages, 100)
	c, err := msgr.DialWith(t.Context(), network, "mem:mon.a", mountPeer, arrived, msgr.Options{Level: level})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	askForAll(t, c)
	return c, arrived
}

func askForAll(t *testing.T, c *msgr.Conn) {
	t.Helper()
	if err := c.SendNow(0, &wire.MonSubscribe{}); err != nil {
		t.Fatal(err)
	}
	synctest.Wait()
}

type messages chan wire.Message

func (h messages) Frames(_ *msgr.Conn, batch []msgr.Frame) {
	for _, f := range batch {
		h <- f.Msg
	}
}

func (h messages) Closed(*msgr.Conn, error) { close(h) }

// stallAllPlaces starts transfers to peers that read nothing.
func stallAllPlaces(t *testing.T, network msgr.Network) (stalled []*msgr.Conn) {
	for range 16 {
		c, _ := subscriber(t, &narrow{Network: network, pause: 40 * time.Second, ctx: t.Context()}, wire.CurrentLevel)
		stalled = append(stalled, c)
	}
	return stalled
}

func TestASlowMountGetsOneCopyOfTheMap(t *testing.T) {
	withLargeMap(t, func(t *testing.T, network msgr.Network, mapBytes int64) {
		slow := &narrow{Network: network, pause: 200 * time.Millisecond, ctx: t.Context()}
		mustDial(t, slow)
		time.Sleep(20 * time.Second)
		if read := slow.read.Load(); read > mapBytes*3/2 {
			t.Errorf("the mount read %d bytes for a map of %d", read, mapBytes)
		}
	})
}

func TestAClientForCallsIsSentNoMapAndSkipsTheQueue(t *testing.T) {
	withLargeMap(t, func(t *testing.T, network msgr.Network, _ int64) {
		stallAllPlaces(t, network)
		counted := &narrow{Network: network, ctx: t.Context()}
		c, err := monc.Dial(t.Context(), monc.Config{Net: counted, Addrs: []string{"mem:mon.a"}, Self: mountPeer, OnlyCalls: true})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		time.Sleep(5 * time.Second)
		if read := counted.read.Load(); read > 4096 {
			t.Errorf("the client read %d bytes", read)
		}
	})
}

func TestStalledReceiversDelayAMountAndThenLoseTheirConnections(t *testing.T) {
	withLargeMap(t, func(t *testing.T, network msgr.Network, _ int64) {
		stalled, began := stallAllPlaces(t, network), time.Now()
		c := mustDial(t, network)
		if waited := time.Since(began).Round(time.Second); waited != 3*time.Second || len(c.OSDMap().PGs) < 8192 {
			t.Errorf("the mount has %d PGs after %v", len(c.OSDMap().PGs), waited)
		}
		time.Sleep(30 * time.Second)
		askForAll(t, stalled[0])     // the write finds the stream closed
		time.Sleep(20 * time.Second) // the reader wakes up
		if stalled[0].Send(0, &wire.MonSubscribe{}) == nil {
			t.Error("a stalled receiver still has its connection")
		}
	})
}

// A peer of 0.6.0 takes any MonMaps for its first maps, hangs up after 3 s without a frame, and says
// epoch 0 in every ping until it has a map.
func TestAnOlderPeerIsKeptWaitingWithoutAnEmptyMap(t *testing.T) {
	withLargeMap(t, func(t *testing.T, network msgr.Network, mapBytes int64) {
		stallAllPlaces(t, network)
		slow := &narrow{Network: network, pause: 20 * time.Millisecond, ctx: t.Context()}
		c, arrived := subscriber(t, slow, wire.Level6)
		for range 4 { // the last ping meets the transfer
			time.Sleep(900 * time.Millisecond)
			askForAll(t, c)
		}
		for range 4 {
			if r, ok := (<-arrived).(*wire.MonReply); !ok || r.Errno != mon.EAGAIN {
				t.Fatalf("a waiting peer got %v", r)
			}
		}
		if _, err := clustermap.DecodeOSDMap((<-arrived).(*wire.MonMaps).OSDFull); err != nil {
			t.Fatal(err)
		}
		time.Sleep(20 * time.Second)
		if read := slow.read.Load(); read > mapBytes*3/2 {
			t.Errorf("the peer read %d bytes for a map of %d", read, mapBytes)
		}
	})
}
