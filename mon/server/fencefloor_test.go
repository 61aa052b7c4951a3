package server_test

import (
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/mon/server"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

type mapsHandler chan *wire.MonMaps

func (h mapsHandler) Frames(_ *msgr.Conn, batch []msgr.Frame) {
	for _, f := range batch {
		if m, ok := f.Msg.(*wire.MonMaps); ok {
			h <- m
		}
	}
}

func (mapsHandler) Closed(*msgr.Conn, error) {}

func TestOlderPeerThatMissedAnExpiredFenceGetsNoOSDMap(t *testing.T) {
	net, set := msgr.NewMemory(), mon.Defaults()
	set.CleanExpiry, set.FenceExpiry = 1, 1
	d, err := server.Start(t.Context(), server.Config{Net: net, Dir: t.TempDir(), Name: "a", Addr: "mem:mon.a", Cluster: cluster, Settings: set, Log: zerolog.Nop()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := d.Close(); err != nil {
			t.Error(err)
		}
	})
	ctx, c := within(t), client(t, net, "mem:mon.a")
	fenced := mustFence(t, c, 1)
	floor := fenced + 1
	if m, err := c.WaitOSDEpoch(ctx, floor+1); err != nil || len(m.Blocklist) > 0 || m.FenceFloor != floor {
		t.Fatalf("the entry of epoch %d did not expire: %+v, %v", fenced, m, err)
	}
	for _, peer := range []struct {
		level wire.Level
		has   wire.Epoch
		gets  bool
	}{{wire.Level2, fenced - 1, false}, {wire.Level2, floor, true}, {wire.Level2, 0, true}, {wire.Level3, fenced - 1, true}} {
		maps := make(mapsHandler, 4)
		self := msgr.Peer{Instance: wire.Instance{Kind: wire.KindClient, Nonce: uint64(time.Now().UnixNano())}, Cluster: cluster}
		conn, err := msgr.DialWith(ctx, net, "mem:mon.a", self, maps, msgr.Options{Level: peer.level})
		if err != nil {
			t.Fatal(err)
		}
		for _, has := range []wire.Epoch{peer.has, 0} { // the second asks for the whole map
			if err := conn.SendNow(0, &wire.MonSubscribe{OSDEpoch: has}); err != nil {
				t.Fatal(err)
			}
			m := <-maps
			if got := len(m.OSDDelta)+len(m.OSDFull) > 0; got != peer.gets {
				t.Errorf("%+v: got a map: %v", peer, got)
			}
			if whole, err := clustermap.DecodeOSDMap(m.OSDFull); err == nil && (whole.FenceFloor != 0) != (peer.level == wire.Level3) {
				t.Errorf("%+v: the floor is %d", peer, whole.FenceFloor)
			}
		}
		conn.Close()
	}
}
