package osd

import (
	"bytes"
	"hash/crc32"
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/internal/testkit/seeds"
	"github.com/capstan-fs/capstan/osd/internal/shards"
	"github.com/capstan-fs/capstan/wire"
)

// Beside clients a shard is written in steps. One whose beginning is gone must not be acknowledged.
func TestAShardIsAcknowledgedOnlyWithAllItsSteps(t *testing.T) {
	for want, deleted := range map[wire.ShardStatus]bool{wire.ShardOK: false, wire.ShardRefused: true} {
		w := newCodedTrio(t)
		w.put("o", "a client is active")
		var answers []wire.ShardStatus
		w.lose = func(_ wire.OSDID, m wire.Message) bool {
			if r, ok := m.(*wire.ShardReply); ok && r.Seq == 77 {
				answers = append(answers, r.Status)
			}
			_, sweep := m.(*wire.ShardDelete) // the primary knows of no such shard
			return sweep
		}
		data := make([]byte, 2<<20+100)
		rng := seeds.Rand(t)
		for i := range data {
			data[i] = byte(rng.Uint32())
		}
		ref := wire.ShardRef{Object: "coded", ID: wire.Version{Interval: 2, N: 1}}
		put := &wire.ShardPut{Seq: 77, Pool: 1, Store: w.stores[1].UUID(), Shard: ref, CRC: crc32.Checksum(data, crc32.MakeTable(crc32.Castagnoli))}
		w.stuck[1] = true
		w.osds[1].Step(&Event{Kind: EvPeer, Now: w.now, From: inst(0), Msg: put, Data: bytes.Clone(data), Sums: wire.SumBlocks(nil, data)})
		w.run(1)
		pg, name := shards.PG(1), shards.Name(ref)
		if st, _ := w.stores[1].Stat(pg, name); st.Size != 64<<10 || len(answers) > 0 {
			t.Fatalf("the first step has written %d bytes; answers %v", st.Size, answers)
		}
		if deleted {
			w.stores[1].Submit(&Txn{PG: pg, Objs: []ObjTxn{{Name: name, Remove: true}}}, func(error) {})
		}
		w.stuck[1] = false
		for range 80 {
			w.run(1)
			if len(answers) > 0 {
				break
			}
		}
		got := make([]byte, len(data))
		_, err := w.stores[1].Read(pg, name, 0, got)
		if !slices.Equal(answers, []wire.ShardStatus{want}) || !deleted && (err != nil || !bytes.Equal(got, data)) {
			t.Errorf("deleted %v: answers %v, error %v, equal %v", deleted, answers, err, bytes.Equal(got, data))
		}
	}
}
