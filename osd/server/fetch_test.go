package server

import (
	"bytes"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/internal/testkit"
	"github.com/capstan-fs/capstan/objecter"
	"github.com/capstan-fs/capstan/osd"
	"github.com/capstan-fs/capstan/osd/server/store"
	"github.com/capstan-fs/capstan/wire"
)

// A write may wait for a checkpoint, and a checkpoint waits for the reads that have begun. So a read
// must not wait for the end of its batch of messages.
func TestAReadDoesNotBlockTheWritesOfItsBatch(t *testing.T) {
	c := newCluster(t, 3)
	o, maps := c.client(1)
	data := make([]byte, 128<<10)
	write(t, o, "o", data)
	testkit.Await(t, "all PGs have their members", func() bool { return full(maps.OSDMap()) })
	pg := maps.OSDMap().PGOf(wire.ObjectID{Pool: 2, Name: "o"})
	read(t, o, "o") // the primary has its leases now
	d := c.osds[maps.OSDMap().PGs[pg].Primary]
	disk := d.store.(*store.Store)

	checkpointed := make(chan error, 1)
	d.enter(func(at int64) {
		before := d.core.Stats().Fetched
		for i, step := range []wire.ObjOp{{Kind: wire.ObjRead, Len: uint64(len(data))}, {Kind: wire.ObjTruncate}} {
			d.core.Step(&osd.Event{Kind: osd.EvOp, Now: at, Tid: wire.Tid(i + 1), From: wire.Instance{Kind: wire.KindClient, Nonce: 9},
				Msg: &wire.OSDOp{Epoch: d.m.Epoch, Oldest: 1, PG: pg, Object: "o", Ops: []wire.ObjOp{step}}})
		}
		if d.core.Stats().Fetched == before {
			t.Error("the read has not waited for the disk")
		}
		go func() {
			_ = disk.Checkpoint() // the second begins only after the first has seen its readers end
			checkpointed <- disk.Checkpoint()
		}()
		select { // as the next write of the batch would, if the store's memory were full
		case err := <-checkpointed:
			if err != nil {
				t.Error(err)
			}
		case <-time.After(testkit.TimeLeft(t)):
			t.Error("checkpoints wait for a read that waits for the end of the batch")
		}
	})
}

// Large reads are answered outside the core, while writes replace the object's blocks.
func TestLargeReadsBesideWritesAreWholeAndCurrent(t *testing.T) {
	const size, writes = 110_000, 100
	c := newCluster(t, 3)
	writer, _ := c.client(1)
	reader, _ := c.client(2)
	write(t, writer, "o", make([]byte, size))
	var committed atomic.Int32
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			for least := int32(0); least < writes; least = committed.Load() {
				r, err := reader.Do(t.Context(), wire.ObjectID{Pool: 2, Name: "o"}, []wire.ObjOp{{Kind: wire.ObjRead, Len: size}}, objecter.Options{})
				if err != nil || r.Errno != 0 {
					t.Errorf("errno %d, %v", r.Errno, err)
					return
				}
				if b := r.Ops[0].Data; len(b) != size || bytes.Count(b, b[:1]) != size || int32(b[0]) < least {
					t.Errorf("after write %d, read %d bytes that begin with %.4x", least, len(b), b)
					return
				}
			}
		})
	}
	for i := range int32(writes) {
		write(t, writer, "o", bytes.Repeat([]byte{byte(i + 1)}, size))
		committed.Store(i + 1)
	}
	wg.Wait()
	for i, d := range c.osds {
		if n := d.Stats().Damaged; n > 0 {
			t.Errorf("osd.%d took %d overtaken reads for damage", i, n)
		}
	}
}
