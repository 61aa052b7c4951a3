package store

import (
	"bytes"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/capstan-fs/capstan/internal/base/crashdisk"
	"github.com/capstan-fs/capstan/internal/testkit"
	"github.com/capstan-fs/capstan/osd"
	"github.com/capstan-fs/capstan/osd/server/store/storetest"
	"github.com/capstan-fs/capstan/wire"
)

var otherPG = wire.PGID{Pool: 9}

// busyDisk is a disk whose block file is not synced while the test holds busy.
type busyDisk struct {
	*crashdisk.Disk
	busy     sync.Mutex
	unsynced atomic.Int64
}

type busyFile struct {
	crashdisk.File
	disk *busyDisk
}

func (d *busyDisk) Open(name string) (crashdisk.File, error) {
	f, err := d.Disk.Open(name)
	if err == nil && name == blockName {
		f = busyFile{f, d}
	}
	return f, err
}

func (f busyFile) WriteAt(p []byte, off int64) (int, error) {
	f.disk.unsynced.Add(int64(len(p)))
	return f.File.WriteAt(p, off)
}

func (f busyFile) Sync() error {
	f.disk.busy.Lock()
	defer f.disk.busy.Unlock()
	f.disk.unsynced.Store(0)
	return f.File.Sync()
}

// busyStore is a store on such a disk. It begins busy.
type busyStore struct {
	*Store
	t     *testing.T
	disk  *busyDisk
	acked atomic.Int64
}

func openBusy(t *testing.T, size int64) *busyStore {
	b := &busyStore{t: t, disk: &busyDisk{Disk: crashdisk.New(1)}}
	o := tight()
	o.FS = b.disk
	o.Bytes = size
	o.WALBytes = 2 << 20
	o.DirtyBytes = 4 << 20
	o.DirtyObjects = 1000
	o.eagerBytes = BlockBytes
	b.Store = mustOpen(t, "sim", o)
	b.disk.busy.Lock()
	return b
}

func (b *busyStore) begin(tx *osd.Txn) {
	b.Submit(tx, func(err error) {
		if err == nil {
			b.acked.Add(1)
		}
	})
}

func (b *busyStore) commit(pg wire.PGID, tx *osd.Txn) {
	b.t.Helper()
	tx.PG = pg
	if err := storetest.Do(b.Store, tx); err != nil {
		b.t.Fatal(err)
	}
}

// finish lets the disk work until n transactions of begin are durable.
func (b *busyStore) finish(n int64) {
	b.disk.busy.Unlock()
	testkit.Await(b.t, "the held transactions", func() bool { return b.acked.Load() == n })
	b.disk.busy.Lock()
}

// crash cuts the power, and opens the store again.
func (b *busyStore) crash() {
	b.disk.Crash()
	b.disk.busy.Unlock()
	if err := b.Close(); err != nil && !errors.Is(err, crashdisk.ErrCrashed) {
		b.t.Error(err)
	}
	b.disk.Recover()
	b.Store = mustOpen(b.t, "sim", b.o)
	b.t.Cleanup(func() {
		if err := b.Close(); err != nil {
			b.t.Error(err)
		}
	})
	if err := b.verify(); err != nil {
		b.t.Error(err)
	}
}

func (b *busyStore) want(pg wire.PGID, name string, want []byte) {
	b.t.Helper()
	got := make([]byte, len(want)+1)
	if n, err := b.Read(pg, name, 0, got); err != nil || !bytes.Equal(got[:n], want) {
		b.t.Errorf("%s: got %d bytes %.8q (%v), want %d bytes %.8q", name, n, got, err, len(want), want)
	}
}

// A commit that has overtaken another PG's large write survives a crash, whatever becomes of that
// write. The write's own PG keeps its order.
func TestSmallCommitOvertakesOtherPGs(t *testing.T) {
	for _, c := range []struct{ checkpoint, synced bool }{{false, false}, {false, true}, {true, false}, {true, true}} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			b := openBusy(t, 16<<20)
			b.begin(put("large", 1, 0, fill(1<<20, 'a')))
			b.begin(put("large", 2, 0, []byte("b")))
			b.commit(otherPG, put("small", 1, 0, []byte("small")))
			if n := b.acked.Load(); n != 0 {
				t.Errorf("%d transactions were acknowledged before the blocks were synced", n)
			}
			if c.checkpoint {
				testkit.Await(t, "a checkpoint to begin", func() bool {
					b.mu.Lock()
					defer b.mu.Unlock()
					b.askCheckpoint()
					return b.ckptBusy
				})
			}
			var large []byte
			if c.synced {
				b.finish(2)
				large = append([]byte("b"), fill(1<<20-1, 'a')...)
			}
			b.crash()
			b.want(otherPG, "small", []byte("small"))
			if st, survived := b.Stat(pgA, "large"); survived && c.checkpoint && !c.synced {
				large = fill(1<<20, 'a')
				large[0] += byte(st.Version.N - 1)
			}
			b.want(pgA, "large", large)
		})
	}
}

// A split must include the transactions that are not in the log yet.
func TestSplitIncludesHeldTransactions(t *testing.T) {
	b := openBusy(t, 16<<20)
	b.begin(put("large", 1, 0, fill(1<<20, 'a')))
	split := make(chan error, 1)
	go func() {
		split <- b.Split(&osd.Split{PG: pgA, Into: []wire.PGID{otherPG}, Of: func(string) wire.PGID { return otherPG }})
	}()
	testkit.Await(t, "the split to begin", func() bool {
		b.mu.Lock()
		defer b.mu.Unlock()
		return b.ckptBusy || len(split) > 0
	})
	b.finish(1)
	if err := <-split; err != nil {
		t.Fatal(err)
	}
	b.crash()
	b.want(otherPG, "large", fill(1<<20, 'a'))
}

// If another PG took the space that a held removal frees, a replay without it would not fit.
func TestHeldRemovalFreesNoSpace(t *testing.T) {
	b := openBusy(t, 100*BlockBytes)
	block := fill(BlockBytes, 'a')
	for i := range uint64(50) {
		b.commit(pgA, put("old", i+1, i*BlockBytes, block))
	}
	b.begin(put("large", 51, 0, fill(2*BlockBytes, 'b')))
	b.begin(del("old", 52))
	total, used := b.BlockSpace()
	free := (total-used)/BlockBytes - b.reserveBlocks()
	for i := range free {
		b.commit(otherPG, put("new", i+1, i*BlockBytes, block))
	}
	b.crash()
	b.want(pgA, "old", fill(50*BlockBytes, 'a'))
	b.want(otherPG, "new", bytes.Repeat(block, int(free)))
}

// Submit does not wait for a busy disk, and the disk gets only one window before a sync ends.
func TestUnsyncedBytesAreBounded(t *testing.T) {
	const writes = 10
	b := openBusy(t, 48<<20)
	if d := b.Stalled(); d != 0 {
		t.Errorf("an idle store has been stalled for %v", d)
	}
	data := fill(4<<20, 'a')
	for i := range uint64(writes) {
		b.begin(put(fmt.Sprint(i), i+1, 0, data))
	}
	testkit.Await(t, "a sync that waits, and no write to begin", func() bool {
		b.mu.Lock()
		defer b.mu.Unlock()
		return b.nextFlight() == nil && b.Stalled() > 0
	})
	if n := b.disk.unsynced.Load(); n > int64(unsyncedWindow.Initial) {
		t.Errorf("%d bytes are unsynced, want at most %d", n, unsyncedWindow.Initial)
	}
	b.finish(writes)
	b.crash()
	b.want(pgA, fmt.Sprint(writes-1), data)
}
