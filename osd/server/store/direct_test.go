package store

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/base/crashdisk"
	"github.com/capstan-fs/capstan/osd/server/store/storetest"
	"github.com/capstan-fs/capstan/wire"
)

// largePages is a real directory on a host with larger pages. It records the direct writes.
type largePages struct {
	crashdisk.FS
	unit int64

	mu              sync.Mutex
	direct, sharing int // writes, and those that share a page with other blocks
	directReads     int
}

type largePageFile struct {
	crashdisk.CachedFile
	unit int64
}

func (f largePageFile) CacheUnit() int64 { return f.unit }

func (d *largePages) Open(name string) (crashdisk.File, error) {
	f, err := d.FS.Open(name)
	if cached, ok := f.(crashdisk.CachedFile); ok {
		f = largePageFile{cached, d.unit}
	}
	return f, err
}

func (d *largePages) OpenDirect(name string) (crashdisk.File, error) {
	f, err := d.FS.Open(name)
	return countedFile{f, d}, err
}

type countedFile struct {
	crashdisk.File
	dir *largePages
}

func (f countedFile) WriteAt(p []byte, off int64) (int, error) {
	f.dir.mu.Lock()
	f.dir.direct++
	if (off|int64(len(p)))%f.dir.unit != 0 {
		f.dir.sharing++
	}
	f.dir.mu.Unlock()
	return f.File.WriteAt(p, off)
}

func (f countedFile) ReadAt(p []byte, off int64) (int, error) {
	f.dir.mu.Lock()
	f.dir.directReads++
	f.dir.mu.Unlock()
	return f.File.ReadAt(p, off)
}

func TestOnlyTheFirstLargeReadBypassesThePageCache(t *testing.T) {
	dir := t.TempDir()
	pages := &largePages{FS: crashdisk.OS(dir), unit: BlockBytes}
	s := mustOpen(t, dir, Options{Create: true, Bytes: 64 << 20, WALBytes: 16 << 20, FS: pages})
	data := alignedBytes(t, minColdRead, 7)
	txn := put("o", 1, 0, data)
	pg := txn.PG
	noError(t, storetest.Do(s, txn))
	for i, step := range []struct{ size, direct int }{{BlockBytes, 0}, {len(data), 1}, {len(data), 1}} {
		got := alignedBytes(t, step.size, 0)
		_, err := s.Read(pg, "o", 0, got)
		noError(t, err)
		if right := bytes.Equal(got, data[:step.size]); !right || pages.directReads != step.direct {
			t.Errorf("read %d: right data %v, %d direct reads so far", i, right, pages.directReads)
		}
	}
	noError(t, s.Close())
}

func alignedBytes(t *testing.T, n int, value byte) []byte {
	b, err := unix.Mmap(-1, 0, n, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	noError(t, err)
	t.Cleanup(func() { noError(t, unix.Munmap(b)) })
	copy(b, fill(n, value))
	return b
}

func TestDirectWritesShareNoPage(t *testing.T) {
	for _, unit := range []int64{16 << 10, 64 << 10} {
		for name, size := range map[string]int64{"one file": 64 << 20, "segments": 17 << 40} {
			t.Run(fmt.Sprint(unit, " ", name), func(t *testing.T) {
				dir := t.TempDir()
				pages := &largePages{FS: crashdisk.OS(dir), unit: unit}
				s := mustOpen(t, dir, Options{Create: true, Bytes: size, WALBytes: 16 << 20, FS: pages})
				allocateAt(s, uint64(size/BlockBytes)-2000)
				for n := range uint64(8) {
					data := alignedBytes(t, int(33+n)*BlockBytes, byte(n+1))
					noError(t, storetest.Do(s, put(fmt.Sprint(n), n+1, 0, data)))
					wantData(t, s, fmt.Sprint(n), data)
				}
				noError(t, s.Close())
				if pages.direct < 8 || pages.sharing > 0 {
					t.Errorf("%d of %d direct writes share a page with other blocks", pages.sharing, pages.direct)
				}
			})
		}
	}
}

// With a block size of 64 KiB, a device's page cache works as it does with pages of that size.
func TestDirectWriteSurvivesItsBufferedNeighbour(t *testing.T) {
	const unit = 64 << 10
	image := filepath.Join(t.TempDir(), "disk")
	noError(t, os.WriteFile(image, nil, 0o600))
	noError(t, os.Truncate(image, minDeviceBytes))
	out, err := exec.Command("losetup", "--find", "--show", image).Output()
	if err != nil {
		t.Skipf("needs root and a loop device: %v", err)
	}
	device := strings.TrimSpace(string(out))
	t.Cleanup(func() { noError(t, exec.Command("losetup", "--detach", device).Run()) })
	held, err := os.Open(device) // the block size lasts while the device is open
	noError(t, err)
	t.Cleanup(func() { noError(t, held.Close()) })
	if err := unix.IoctlSetPointerInt(int(held.Fd()), unix.BLKBSZSET, unit); err != nil {
		t.Skipf("needs Linux 6.15 or 64 KiB pages: %v", err)
	}
	s := mustOpen(t, t.TempDir(), Options{Create: true, Device: device, WALBytes: 16 << 20, Cluster: wire.UUID{1}})
	t.Cleanup(func() { noError(t, s.Close()) })

	const blocks, rounds = 24, 200 // the direct write ends in the middle of a unit
	data, got := alignedBytes(t, blocks*BlockBytes, 'd'), make([]byte, blocks*BlockBytes)
	for round := range uint64(rounds) {
		first := 32 * (round + 1)
		var writers sync.WaitGroup
		writers.Go(func() {
			for range 50 {
				if err := s.data.write(extent{first + blocks, 1}, zeroes[:]); err != nil {
					t.Error(err)
				}
			}
		})
		err := s.data.writeDirect(extent{first, blocks}, data)
		writers.Wait()
		noError(t, err)
		noError(t, s.data.f.Sync())
		s.data.forget(extent{first, blocks})
		_, err = s.data.f.ReadAt(got, int64(first)*BlockBytes)
		if err != nil || !bytes.Equal(got, data) {
			t.Fatalf("round %d: the direct write was undone (%v)", round, err)
		}
	}
}
