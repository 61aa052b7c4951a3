package diskcache

import (
	"bytes"
	"errors"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"
	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/client/internal/extent"
	"github.com/capstan-fs/capstan/wire"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// source is an object on the OSDs whose last 1000 bytes are a hole.
type source struct {
	Object
	data    []byte
	fetches int
}

func newSource(ino wire.Ino, size uint64) *source {
	s := &source{data: make([]byte, size)}
	for i := range s.data[:size-1000] {
		s.data[i] = byte(i%251) + byte(ino)
	}
	s.Object = Object{Ino: ino, Version: 1, Size: size, Current: func() bool { return true },
		Fetch: func(r extent.Range) ([]byte, error) {
			s.fetches++
			return s.data[min(r.Off, size-1000):min(r.End, size-1000)], nil
		}}
	return s
}

// read checks a range, and returns how many fetches it took.
func (s *source) read(t *testing.T, c *Cache, off, end uint64) int {
	t.Helper()
	s.fetches = 0
	got, err := c.Read(&s.Object, extent.Between(off, end))
	if err != nil || !bytes.Equal(got, s.data[off:end]) {
		t.Fatalf("bytes %d to %d are wrong: %v", off, end, err)
	}
	synctest.Wait() // for eviction
	return s.fetches
}

func open(dir string, size int64, secret string) *Cache {
	defer synctest.Wait()
	return New(Config{dir, size, []byte(secret)}, zerolog.Nop())
}

func TestEntriesServeOneVersionAndOneSecret(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, s := t.TempDir(), newSource(1, 2*blockBytes+500)
		if n := s.read(t, open(dir, 0, "key"), 7, s.Size-1); n != 3 {
			t.Errorf("%d fetches for three blocks", n)
		}
		c, rng := open(dir, 0, "key"), rand.New(rand.NewPCG(1, 1))
		for range 50 {
			if off := rng.Uint64N(s.Size); s.read(t, c, off, off+1+rng.Uint64N(s.Size-off)) != 0 {
				t.Fatalf("a read at %d has missed", off)
			}
		}
		if s.read(t, open(dir, 0, "other"), 0, 10) == 0 {
			t.Error("another secret finds the entry")
		}
		s.Version, s.Current = 2, func() bool { return false }
		if s.read(t, c, 0, 10)+s.read(t, c, 0, 10) != 2 {
			t.Error("an outdated version was served or stored")
		}
		s.Fetch = func(extent.Range) ([]byte, error) { return nil, syscall.EIO }
		if _, err := c.Read(&s.Object, extent.At(0, 1)); !errors.Is(err, syscall.EIO) {
			t.Errorf("a failed fetch gives %v", err)
		}
	})
}

func TestDamagedEntriesAreReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s := open(t.TempDir(), 0, ""), newSource(1, 2*segmentBytes)
		s.read(t, c, 0, s.Size)
		path := filepath.Join(c.store.path, pathOf(newKey(nil, &s.Object, 0).name))
		whole, err := os.ReadFile(path)
		check(t, err)
		for name, damaged := range map[string][]byte{
			"empty": nil, "zeros": make([]byte, len(whole)), "torn": whole[:sealedBytes+5], "one segment": whole[:sealedBytes],
			"swapped": slices.Concat(whole[sealedBytes:], whole[:sealedBytes]),
			"flipped": slices.Concat(whole[:99], []byte{whole[99] ^ 1}, whole[100:]),
			"foreign": newKey(nil, &Object{Ino: 2}, 0).seal(nil, int(s.Size)),
		} {
			check(t, os.WriteFile(path, damaged, 0o600))
			if before := c.Stats().Errors; s.read(t, c, 0, s.Size) != 1 || s.read(t, c, 0, s.Size) != 0 || c.Stats().Errors != before+1 {
				t.Errorf("%s: not counted, fetched once and stored again", name)
			}
		}
	})
}

func TestMountsShareOneLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit = 4 << 20
		dir := t.TempDir()
		wantWithin := func(limit int64) {
			t.Helper()
			var used int64
			check(t, filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
				if err == nil && !info.IsDir() {
					used += info.Size()
				}
				return err
			}))
			if used > limit || used < limit/2 {
				t.Errorf("%d bytes at a limit of %d", used, limit)
			}
		}
		mounts := []*Cache{open(dir, limit, "a"), open(dir, limit, "b")}
		for i := range 300 {
			if i == 150 {
				check(t, os.WriteFile(filepath.Join(mounts[0].store.path, "usage"), bytes.Repeat([]byte("rot"), 20_000), 0o600))
			}
			newSource(wire.Ino(i), 40_000).read(t, mounts[i%2], 0, 1)
		}
		wantWithin(limit)
		if mounts[0].Stats().Stored < 140*40_000 {
			t.Errorf("new entries do not replace old ones: %+v", mounts[0].Stats())
		}
		open(dir, limit/4, "a")
		wantWithin(limit / 4)
	})
}

func TestAFailingDiskIsLeftAloneForAWhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := open(t.TempDir(), 0, "")
		for i, fault := range []func(on bool){
			func(on bool) { check(t, os.Chmod(c.store.path, map[bool]fs.FileMode{true: 0o755, false: 0o700}[on])) },
			func(hangs bool) {
				for range maxCalls {
					if hangs {
						c.calls <- struct{}{}
					} else {
						<-c.calls
					}
				}
			},
		} {
			s, began := newSource(wire.Ino(i), 5000), time.Now()
			fault(true)
			if s.read(t, c, 0, 10)+s.read(t, c, 0, 10) != 2 || time.Since(began) > patience {
				t.Errorf("fault %d: the disk was used, for %v", i, time.Since(began))
			}
			fault(false)
			time.Sleep(rest)
			if s.read(t, c, 0, 10)+s.read(t, c, 0, 10) != 1 {
				t.Errorf("fault %d: the disk is not used again", i)
			}
		}
	})
}

func TestSmallEntriesLeaveInodesToOthers(t *testing.T) {
	const inodes = 200
	dir, others := t.TempDir(), 0
	free := func() int {
		used := 0
		check(t, filepath.WalkDir(dir, func(_ string, _ fs.DirEntry, err error) error {
			used++
			return unless(fs.ErrNotExist, err)
		}))
		return max(0, inodes-others-used)
	}
	statfs = func(_ int, disk *unix.Statfs_t) error {
		*disk = unix.Statfs_t{Bsize: diskBlock, Blocks: 1 << 20, Bavail: 1 << 20, Files: inodes, Ffree: uint64(free())}
		return nil
	}
	defer func() { statfs = unix.Fstatfs }()
	synctest.Test(t, func(t *testing.T) {
		c := &Cache{log: zerolog.Nop(), calls: make(chan struct{}, maxCalls)}
		c.store = newStore(dir, 0, c.warn)
		check(t, c.store.create())
		check(t, c.store.with(func(root *os.Root) error { return withLedger(root, (*ledger).sum) }))
		for i := range 110 {
			newSource(wire.Ino(i), 2000).read(t, c, 0, 1)
		}
		// About 90 fit without eviction, which may also take an entry that is being written.
		stored := c.Stats().Stored / 2000
		if free() < inodes/10 || free() > inodes/4 || stored < 100 || c.Stats().Errors > 0 {
			t.Errorf("%d of %d inodes are free: %+v", free(), inodes, c.Stats())
		}
		others = inodes
		newSource(200, 2000).read(t, c, 0, 1)
		newSource(201, 2000).read(t, c, 0, 1)
		others = 0
		if free() < inodes-3 || c.Stats().Errors != 1 {
			t.Errorf("when others need all inodes, it keeps %d: %+v", inodes-free(), c.Stats())
		}
	})
}

func TestStoredCountsWholeEntriesOfOneVersion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s := open(t.TempDir(), 0, ""), newSource(1, 2*blockBytes+5000)
		want := func(off, bytes uint64) {
			t.Helper()
			if got := c.Stored(&s.Object, extent.Between(off, s.Size)); got != bytes {
				t.Errorf("%d bytes from %d on, want %d", got, off, bytes)
			}
		}
		want(0, 0)
		s.read(t, c, 0, 1)
		s.read(t, c, s.Size-1, s.Size)
		want(7, blockBytes-7+5000)
		check(t, os.Truncate(filepath.Join(c.store.path, pathOf(newKey(nil, &s.Object, 0).name)), blockBytes))
		want(0, 5000)
		s.Version++
		want(0, 0)
	})
}
