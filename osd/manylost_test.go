package osd

import (
	"fmt"
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/osd/internal/shards"
	"github.com/capstan-fs/capstan/wire"
)

// freeShards removes all shards of an object, as a newer copy of the PG would have done.
func (w *trio) freeShards(name string) {
	for _, s := range w.blockMap(name).Shards {
		removal := ObjTxn{Name: shards.Name(wire.ShardRef{Object: name, ID: s.ID}), Remove: true}
		w.stores[s.Holder.ID].Submit(&Txn{PG: shards.PG(1), Objs: []ObjTxn{removal}}, func(err error) {
			if err != nil {
				w.t.Error(err)
			}
		})
	}
}

// A primary remembers only 1024 damaged objects. Tools must find and accept the others all the same.
func TestLostObjectsBeyondTheDamageListAreFoundAndAccepted(t *testing.T) {
	const objects, sound = 1100, "o999" // the audit comes to that name last
	w := newTrioWith(t, Config{CodeAfterNs: 1e9, CodeFromBytes: 1})
	w.code(2, "")
	data := textBytes(128 << 10)
	for n := 1; n <= objects; n++ {
		w.op(fmt.Sprint("o", n), wire.ObjOp{Kind: wire.ObjWrite, Data: data})
	}
	w.run(40)
	if s := w.coding(); s.Objects != objects {
		t.Fatalf("the primary reports %+v", s)
	}
	for n := 1; n <= objects; n++ {
		if name := fmt.Sprint("o", n); name != sound {
			w.freeShards(name)
		}
	}
	w.rewind(rewinds["marked"])
	if lost := w.firstCompleteReport().Lost; lost >= objects-1 {
		t.Fatalf("the primary remembers all %d lost objects", lost)
	}

	listed, _, _, err := w.osds[0].List(testPG, "", 0)
	if err != nil || len(listed) != objects {
		t.Fatalf("%d objects are listed: %v", len(listed), err)
	}
	for _, o := range listed {
		if !o.Lost && !o.Unchecked {
			t.Fatalf("%s is listed as sound", o.Name)
		}
		if o.Lost {
			continue
		}
		ranges := slices.Concat(w.op(o.Name, wire.ObjOp{Kind: wire.ObjUnreadable}).Data...)
		if readable := len(ranges) == 0; readable != (o.Name == sound) {
			t.Fatalf("%s has the unreadable ranges %x", o.Name, ranges)
		}
		if r := w.op(o.Name, wire.ObjOp{Kind: wire.ObjAcceptLoss}); r.Msg.Errno != 0 {
			t.Fatalf("accepting %s has errno %d", o.Name, r.Msg.Errno)
		}
		if _, errno := w.readRange(o.Name, 0, uint64(len(data))); errno != 0 {
			t.Fatalf("after the accept, reading %s has errno %d", o.Name, errno)
		}
	}
	w.wantContent(sound, data)
}
