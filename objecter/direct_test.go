package objecter

import (
	"errors"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

func codedMap(epoch wire.Epoch) *clustermap.OSDMap {
	m := members(epoch)
	m.Pools[1] = clustermap.Pool{ID: 1, Size: 2, MinSize: 1, PGNum: 1, Coding: clustermap.Coding{K: 2, M: 1}}
	return m
}

func (g gotOp) answerData(t *testing.T, data string) {
	t.Helper()
	if err := g.c.SendNow(g.tid, &wire.OSDReply{Ops: []wire.ObjResult{{DataLen: uint32(len(data))}}}, []byte(data)); err != nil {
		t.Fatal(err)
	}
}

// referredRead is a read of two ranges. The second has been served, and osd.1 has yet to answer.
type referredRead struct {
	o       *Objecter
	maps    *fakeMaps
	primary *fakeOSD
	first   gotOp
	result  chan result
}

func referRead(t *testing.T) referredRead {
	t.Helper()
	o, maps, osds := spreader(t)
	maps.set(codedMap(2))
	ch, ticket := make(chan result, 1), &wire.FileTicket{MAC: [16]byte{7}}
	o.Submit(wire.ObjectID{Pool: 1, Name: "x"}, []wire.ObjOp{{Kind: wire.ObjRead, Len: 8192}}, Options{Ticket: ticket},
		func(r Result, err error) { ch <- result{r, err} })
	g := <-osds[0].got
	if g.op.Flags&wire.OSDLocate == 0 {
		t.Fatal("the read does not accept ranges")
	}
	ranges := []wire.ShardRange{{Holder: wire.Member{ID: 1}, Off: 4093, Len: 3}, {Len: 3}}
	g.answer(&wire.OSDReply{Shards: ranges})
	(<-osds[0].got).answerData(t, "two")
	if g = <-osds[1].got; *g.op.Shard != ranges[0] || *g.op.Ticket != *ticket || g.op.Object != "x" {
		t.Fatalf("the holder got %+v", g.op)
	}
	return referredRead{o, maps, osds[0], g, ch}
}

func TestRangesOfShardsAreJoinedInOrder(t *testing.T) {
	r := referRead(t)
	r.first.answerData(t, "one")
	if got := <-r.result; got.err != nil || string(got.r.Ops[0].Data) != "onetwo" {
		t.Errorf("%+v", got)
	}
}

func TestCloseEndsADirectRead(t *testing.T) {
	r := referRead(t)
	r.o.Close()
	if got := <-r.result; !errors.Is(got.err, ErrClosed) {
		t.Errorf("%+v", got)
	}
}

func TestAFailedRangeLeavesTheWholeReadToThePrimary(t *testing.T) {
	for name, fail := range map[string]func(*testing.T, referredRead){
		"error":   func(_ *testing.T, r referredRead) { r.first.answer(&wire.OSDReply{Errno: 5}) },
		"refused": func(_ *testing.T, r referredRead) { r.first.answer(&wire.OSDReply{Status: wire.OSDWrong}) },
		"short":   func(t *testing.T, r referredRead) { r.first.answerData(t, "on") },
		"silent":  func(*testing.T, referredRead) {},
		"hung up": func(_ *testing.T, r referredRead) { r.first.c.Close() },
		"down": func(_ *testing.T, r referredRead) {
			m := codedMap(3)
			m.OSDs[1] = clustermap.OSD{ID: 1}
			r.maps.set(m)
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := referRead(t)
			fail(t, r)
			select {
			case got := <-r.result:
				t.Fatalf("the read has ended with %+v", got)
			case g := <-r.primary.got:
				if g.op.Flags&wire.OSDLocate != 0 || g.op.Shard != nil || g.op.Ops[0].Len != 8192 {
					t.Errorf("the primary got %+v", g.op)
				}
				g.answerData(t, "newer")
			}
			if got := <-r.result; got.err != nil || string(got.r.Ops[0].Data) != "newer" || r.o.Stats().Open != 0 {
				t.Errorf("%+v, with %d operations open", got, r.o.Stats().Open)
			}
		})
	}
}
