package store

import (
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/capstan-fs/capstan/osd"
	"github.com/capstan-fs/capstan/osd/server/store/storetest"
	"github.com/capstan-fs/capstan/wire"
)

const largeValueBytes = 128 << 10

// largeOmap is one object whose omap has large values, as a directory of files with xattrs has.
type largeOmap struct {
	t        *testing.T
	s        *Store
	versions uint64
}

func largeKey(i int) string { return fmt.Sprintf("%05d", i) }

func (m *largeOmap) do(op wire.ObjOp) {
	m.t.Helper()
	m.versions++
	noError(m.t, storetest.Do(m.s, &osd.Txn{PG: wire.PGID{Pool: 1}, Objs: []osd.ObjTxn{
		{Name: "dir", Version: wire.Version{Interval: 1, N: m.versions}, Muts: []wire.ObjOp{op}}}}))
}

func (m *largeOmap) fill(keys int) {
	for i := range keys {
		m.do(wire.ObjOp{Kind: wire.ObjOmapSet, Pairs: []wire.KV{{Key: largeKey(i), Val: fill(largeValueBytes, byte(i))}}})
	}
}

func (m *largeOmap) removeOdd(keys int) {
	var odd []string
	for i := 1; i < keys; i += 2 {
		odd = append(odd, largeKey(i))
	}
	m.do(wire.ObjOp{Kind: wire.ObjOmapRemove, Keys: odd})
}

func (m *largeOmap) wantEven(keys int) {
	m.t.Helper()
	pairs, _, err := m.s.OmapRange(wire.PGID{Pool: 1}, "dir", "", keys)
	if err != nil || len(pairs) != keys/2 {
		m.t.Fatalf("%d keys, want %d: %v", len(pairs), keys/2, err)
	}
	for i, p := range pairs {
		if p.Key != largeKey(2*i) || len(p.Val) != largeValueBytes || p.Val[0] != byte(2*i) {
			m.t.Fatalf("key %d is %q with %d bytes", i, p.Key, len(p.Val))
		}
	}
}

func metaOnDisk(t *testing.T, dir string) int64 {
	var st syscall.Stat_t
	noError(t, syscall.Stat(filepath.Join(dir, metaName), &st))
	return st.Blocks * 512
}

func smallHost(t *testing.T, size string) string {
	dir := t.TempDir()
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size="+size); err != nil {
		t.Skipf("a tmpfs cannot be mounted here: %v", err)
	}
	t.Cleanup(func() { noError(t, syscall.Unmount(dir, syscall.MNT_DETACH)) })
	return dir
}

// leaveFree fills the host with a file of another program.
func leaveFree(t *testing.T, host string, bytes int64) {
	var st syscall.Statfs_t
	noError(t, syscall.Statfs(host, &st))
	f, err := os.Create(filepath.Join(host, "filler"))
	noError(t, err)
	noError(t, syscall.Fallocate(int(f.Fd()), 0, 0, int64(st.Bavail)*st.Bsize-bytes))
	noError(t, f.Close())
}

func TestDatabaseCountsAsUsedAndIsGivenBack(t *testing.T) {
	const keys, stored = 256, 256 * largeValueBytes
	dir := filepath.Join(smallHost(t, "1g"), "store")
	m := &largeOmap{t: t, s: mustOpen(t, dir, Options{Create: true, Bytes: 256 << 20, CheckpointMax: -1})}
	wantUsed := func(when string, least, most uint64) {
		t.Helper()
		if _, used := m.s.Space(); used < least || used > most {
			t.Errorf("%s: %d bytes are used, want %d to %d", when, used, least, most)
		}
	}
	m.fill(keys)
	wantUsed("before a checkpoint", stored, stored*3/2)
	noError(t, m.s.Close())
	m.s = mustOpen(t, dir, m.s.o)
	noError(t, m.s.audit.finish()) // its reader would put off the holes until a later tick
	wantUsed("after a restart", stored, stored*11/10)
	if _, used := m.s.BlockSpace(); used != 0 {
		t.Errorf("an omap takes %d bytes of blocks", used)
	}

	m.do(wire.ObjOp{Kind: wire.ObjOmapClear})
	for range 3 {
		noError(t, m.s.Checkpoint())
	}
	wantUsed("after the removal", 0, 1<<20)
	if size := metaOnDisk(t, dir); size > 1<<20 {
		t.Errorf("the empty database takes %d bytes of the host", size)
	}
	m.fill(keys)
	m.removeOdd(keys)
	noError(t, m.s.Checkpoint())
	m.wantEven(keys)
	noError(t, m.s.Close())
}

// The removal rewrites every leaf, which at once would take 16 MiB.
func TestKeysAreRemovedOnAFullHost(t *testing.T) {
	const keys = 256
	for _, crash := range []bool{false, true} {
		t.Run(fmt.Sprint("crash=", crash), func(t *testing.T) {
			host := smallHost(t, "128m")
			dir := filepath.Join(host, "store")
			m := &largeOmap{t: t, s: mustOpen(t, dir, Options{Create: true, Bytes: 1 << 30, CheckpointMax: -1})}
			m.fill(keys)
			noError(t, m.s.Checkpoint())
			noError(t, m.s.meta.reclaim(0))
			before := metaOnDisk(t, dir)
			leaveFree(t, host, 2<<20)
			m.s.StopWaiting() // a wait for room fails the store

			m.removeOdd(keys)
			if crash {
				abandon(t, m.s)
				m.s = mustOpen(t, dir, m.s.o)
				noError(t, m.s.audit.finish()) // its reader would put off the holes until a later tick
			}
			noError(t, m.s.Checkpoint())
			noError(t, m.s.Checkpoint())
			m.wantEven(keys)
			noError(t, m.s.Close())
			if after := metaOnDisk(t, dir); after > before*2/3 {
				t.Errorf("the database took %d bytes, and takes %d with half of the keys", before, after)
			}
		})
	}
}

// failsAfter is a database whose host has room for small updates only, until the power fails.
type failsAfter struct {
	metaDB
	updates int
}

func (db *failsAfter) update(b *batch) error {
	if len(b.put[bktOmap]) > 2 {
		return syscall.ENOSPC
	}
	if db.updates--; db.updates < 0 {
		return syscall.EIO
	}
	return db.metaDB.update(b)
}

func TestCrashBetweenThePartsOfACheckpoint(t *testing.T) {
	const keys = 12
	for updates, done := 0, false; !done; updates++ {
		dir := t.TempDir()
		m := &largeOmap{t: t, s: mustOpen(t, dir, Options{Create: true, WALBytes: 16 << 20, CheckpointMax: -1})}
		m.fill(keys / 2)
		noError(t, m.s.Checkpoint())
		m.s.mu.Lock()
		m.s.meta = &failsAfter{m.s.meta, updates}
		m.s.mu.Unlock()
		m.fill(keys)
		m.removeOdd(keys)
		done = m.s.Checkpoint() == nil
		if err := m.s.Close(); (err == nil) != done {
			t.Fatalf("after %d updates: %v", updates, err)
		}
		if done && updates < keys/2 || updates > 2*keys {
			t.Fatalf("the checkpoint has %d parts for %d keys", updates, keys)
		}
		m.s = mustOpen(t, dir, m.s.o)
		m.wantEven(keys)
		noError(t, m.s.Close())
	}
}
