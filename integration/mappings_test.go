package integration

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
)

// hostPair is one path as two mounts see it.
type hostPair [2]string

func (h hostPair) join(name string) hostPair {
	return hostPair{filepath.Join(h[0], name), filepath.Join(h[1], name)}
}

// run runs a subtest in a new directory.
func (h hostPair) run(t *testing.T, name string, test func(*testing.T, hostPair)) {
	t.Run(name, func(t *testing.T) {
		dir := h.join(strings.ReplaceAll(name, "/", "-"))
		must(t, os.Mkdir(dir[0], 0o755))
		test(t, dir)
	})
}

func openUntilEnd(t *testing.T, path string, flags int) *os.File {
	t.Helper()
	f, err := os.OpenFile(path, flags|os.O_CREATE, 0o644)
	must(t, err)
	t.Cleanup(func() { must(t, f.Close()) })
	return f
}

func mapUntilEnd(t *testing.T, f *os.File, size int) []byte {
	t.Helper()
	m, err := unix.Mmap(int(f.Fd()), 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	must(t, err)
	t.Cleanup(func() { must(t, unix.Munmap(m)) })
	return m
}

// repeatUntilEnd runs step again and again beside the test.
func repeatUntilEnd(t *testing.T, step func() error) {
	ctx, cancel := context.WithCancel(t.Context())
	var g errgroup.Group
	g.Go(func() (err error) {
		for ; err == nil && ctx.Err() == nil; time.Sleep(20 * time.Microsecond) {
			err = step()
		}
		return err
	})
	t.Cleanup(func() { cancel(); must(t, g.Wait()) })
}

func (h hostPair) expectContent(t *testing.T, want []byte) {
	t.Helper()
	for _, path := range h {
		got, err := os.ReadFile(path)
		must(t, err)
		if len(got) != len(want) {
			t.Fatalf("%s has %d bytes, want %d", path, len(got), len(want))
		}
		for i := range want {
			if got[i] != want[i] {
				t.Fatalf("%s: byte %d is %d, want %d", path, i, got[i], want[i])
			}
		}
	}
}

// Read-write handles of a small file are direct where the kernel can map those, and those of a large
// one use the page cache.
var mappedSizes = []int{8 << 10, 256 << 10}

func TestMappedPageUndoesNoWrite(t *testing.T) {
	c := harness.Up(t)
	mounts := hostPair{c.Mount(), c.Mount()}
	for _, size := range mappedSizes {
		for _, w := range []struct {
			name        string
			host, flags int
		}{{"read-write", 0, os.O_RDWR}, {"write-only", 0, os.O_WRONLY}, {"other host", 1, os.O_RDWR}} {
			mounts.run(t, fmt.Sprint(w.name, "/", size), func(t *testing.T, dir hostPair) {
				path := dir.join("f")
				must(t, os.WriteFile(path[0], make([]byte, size), 0o644))
				f := openUntilEnd(t, path[0], os.O_RDWR)
				page, writer := mapUntilEnd(t, f, size), openUntilEnd(t, path[w.host], w.flags)
				var count byte
				repeatUntilEnd(t, func() error {
					if page[2000] != count {
						return fmt.Errorf("a store of %d reads back as %d", count, page[2000])
					}
					count++
					page[2000] = count
					return nil
				})
				repeatUntilEnd(t, func() error { _, err := f.Stat(); return err }) // drops pages
				for i := range uint64(envInt("CAPSTAN_MAPPED_ROUNDS", 60)) {
					want, got := binary.BigEndian.AppendUint64(nil, i+1), make([]byte, 8)
					_, err := writer.WriteAt(want, 0)
					must(t, errors.Join(err, f.Sync()))
					if w.host == 0 && !bytes.Equal(page[:8], want) {
						t.Fatalf("the mapping shows %x after a write of %x", page[:8], want)
					}
					if _, err = f.ReadAt(got, 0); err != nil || !bytes.Equal(got, want) {
						t.Fatalf("read %x, %v after a write of %x", got, err, want)
					}
				}
			})
		}
	}
}

// A store that restores what the page held when it was read must not be taken for no change.
func TestMappedStoreAfterAnotherChange(t *testing.T) {
	c := harness.Up(t)
	mounts := hostPair{c.Mount(), c.Mount()}
	changes := map[string]func(*os.File) error{
		"write":    func(f *os.File) error { _, err := f.WriteAt([]byte{9}, 100); return err },
		"truncate": func(f *os.File) error { return errors.Join(f.Truncate(100), f.Truncate(4096)) },
		"punch": func(f *os.File) error {
			return unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, 100, 1)
		},
	}
	for _, size := range mappedSizes {
		for name, change := range changes {
			mounts.run(t, fmt.Sprint(name, "/", size), func(t *testing.T, dir hostPair) {
				path := dir.join("f")
				must(t, os.WriteFile(path[0], bytes.Repeat([]byte{1}, size), 0o644))
				f, other := openUntilEnd(t, path[0], os.O_RDWR), openUntilEnd(t, path[1], os.O_RDWR)
				page := mapUntilEnd(t, f, 4096)
				page[0] = 2
				must(t, change(f))
				page[100] = 1
				must(t, unix.Msync(page, unix.MS_SYNC))
				got := make([]byte, 101)
				if _, err := other.ReadAt(got, 0); err != nil || got[0] != 2 || got[100] != 1 {
					t.Errorf("stores of 2 and 1 read as %d and %d, %v", got[0], got[100], err)
				}
			})
		}
	}
}

// The file is never opened or stat'ed by name on the host that creates it.
func TestMappedStoreToANewFile(t *testing.T) {
	c := harness.Up(t)
	path := hostPair{c.Mount(), c.Mount()}.join("f")
	fd, err := unix.Open(path[0], unix.O_CREAT|unix.O_RDWR|unix.O_CLOEXEC, 0o644)
	must(t, err)
	defer func() { must(t, unix.Close(fd)) }()
	_, err = unix.Write(fd, []byte{0})
	must(t, err)
	m, err := unix.Mmap(fd, 0, 1, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	must(t, err)
	defer func() { must(t, unix.Munmap(m)) }()
	must(t, unix.Flock(fd, unix.LOCK_EX|unix.LOCK_NB))
	m[0] = 1
	must(t, unix.Flock(fd, unix.LOCK_UN))
	other, got := openUntilEnd(t, path[1], os.O_RDWR), make([]byte, 1)
	for round := range 4 {
		if _, err := other.ReadAt(got, 0); err != nil || got[0] != 1 {
			t.Fatalf("round %d: the other host reads %d, %v; want 1", round, got[0], err)
		}
		_, err = other.WriteAt([]byte{2}, 0)
		m[0] = 1
		must(t, errors.Join(err, unix.Msync(m, unix.MS_SYNC)))
	}
}

func TestMappedCounterUnderALock(t *testing.T) {
	c := harness.Up(t)
	mounts := hostPair{c.Mount(), c.Mount()}
	for _, size := range mappedSizes {
		for _, lockFile := range []string{"counter", "lock"} {
			mounts.run(t, fmt.Sprint(lockFile, "/", size), func(t *testing.T, dir hostPair) {
				const rounds = 25
				path, want := dir.join("counter"), make([]byte, size)
				must(t, os.WriteFile(path[0], want, 0o644))
				var g errgroup.Group
				for host := range path {
					m := mapUntilEnd(t, openUntilEnd(t, path[host], os.O_RDWR), size)
					lock := int(openUntilEnd(t, dir.join(lockFile)[host], os.O_RDWR).Fd())
					g.Go(func() (err error) {
						for i := 0; i < rounds && err == nil; i++ {
							if err = unix.Flock(lock, unix.LOCK_EX); err == nil {
								m[0]++
								err = unix.Flock(lock, unix.LOCK_UN)
							} else if err == unix.EINTR {
								i, err = i-1, nil
							}
						}
						return err
					})
				}
				must(t, g.Wait())
				want[0] = 2 * rounds
				path.expectContent(t, want)
			})
		}
	}
}

// The files are larger than the memory for page bases.
func TestMappedFilesBeyondTheBaseLimit(t *testing.T) {
	const size = 10 << 20
	c := harness.Up(t)
	mounts := hostPair{c.Mount("--dirty-max", "1MiB"), c.Mount("--dirty-max", "1MiB", "--caps-wanted-delay", "100ms")}
	mounts.run(t, "alternate bytes", func(t *testing.T, dir hostPair) {
		path, want := dir.join("f"), make([]byte, size)
		must(t, os.WriteFile(path[0], want, 0o644))
		var maps [2][]byte
		for host := range maps {
			maps[host] = mapUntilEnd(t, openUntilEnd(t, path[host], os.O_RDWR), size)
		}
		var g errgroup.Group
		for host, m := range maps {
			g.Go(func() error {
				for page := 0; page < size; page += 64 << 10 {
					for i := page + host; i < page+4096; i += 2 {
						m[i], want[i] = byte(host+1), byte(host+1)
					}
				}
				return unix.Msync(m, unix.MS_SYNC)
			})
		}
		must(t, g.Wait())
		path.expectContent(t, want)
	})
	mounts.run(t, "shrunk while another host begins to write", func(t *testing.T, dir hostPair) {
		for _, delay := range []time.Duration{time.Millisecond, 4 * time.Millisecond} {
			path, want := dir.join(delay.String()), make([]byte, size)
			other := openUntilEnd(t, path[1], os.O_WRONLY)
			must(t, other.Truncate(2*size))
			time.Sleep(1500 * time.Millisecond) // it gives its caps up
			f := openUntilEnd(t, path[0], os.O_RDWR)
			m := mapUntilEnd(t, f, 2*size)
			for i := 0; i < 2*size; i += 32 << 10 {
				m[i], want[i%size] = 1, 1
			}
			const at = size - 32<<10 + 1
			want[at] = 2
			var g errgroup.Group
			g.Go(func() error { time.Sleep(delay); return f.Truncate(size) })
			_, err := other.WriteAt([]byte{2}, at)
			must(t, errors.Join(err, g.Wait(), f.Sync()))
			path.expectContent(t, want)
		}
	})
	mounts.run(t, "writes into dirty pages", func(t *testing.T, dir hostPair) {
		path, want := dir.join("f"), make([]byte, size+1)
		must(t, os.WriteFile(path[0], want[:size], 0o644))
		f := openUntilEnd(t, path[0], os.O_RDWR)
		m := mapUntilEnd(t, f, size)
		for host := range path {
			for i := host; i < size; i += 32 << 10 {
				m[i], want[i] = 1, 1
			}
			must(t, f.Truncate(size+1))
			m[8+host], want[8+host], want[16+host] = 2, 2, 3
			_, err := openUntilEnd(t, path[host], os.O_WRONLY).WriteAt([]byte{3}, int64(16+host))
			must(t, errors.Join(err, unix.Msync(m, unix.MS_SYNC)))
		}
		path.expectContent(t, want)
	})
}

func TestAppendPositionUnderALock(t *testing.T) {
	c := harness.Up(t)
	mounts := hostPair{c.Mount(), c.Mount()}
	for _, lockFile := range []string{"log", "lock"} {
		mounts.run(t, lockFile, func(t *testing.T, dir hostPair) {
			var logs, locks [2]*os.File
			for host := range dir {
				logs[host] = openUntilEnd(t, dir.join("log")[host], os.O_WRONLY|os.O_APPEND)
				locks[host] = openUntilEnd(t, dir.join(lockFile)[host], os.O_RDONLY)
			}
			var want []byte
			for i := range 20 {
				log, lock := logs[i%2], int(locks[i%2].Fd())
				must(t, unix.Flock(lock, unix.LOCK_EX|unix.LOCK_NB))
				if i%7 == 6 {
					must(t, log.Truncate(0))
					want = nil
				}
				want = fmt.Appendln(want, i)
				_, err := fmt.Fprintln(log, i)
				must(t, err)
				if at, err := log.Seek(0, io.SeekCurrent); err != nil || at != int64(len(want)) {
					t.Fatalf("append %d leaves position %d, %v; want %d", i, at, err, len(want))
				}
				must(t, unix.Flock(lock, unix.LOCK_UN))
			}
			dir.join("log").expectContent(t, want)
		})
	}
}

func TestSharedWriteResetsAFutureMtime(t *testing.T) {
	c := harness.Up(t)
	mounts := hostPair{c.Mount(), c.Mount()}
	for name, change := range map[string]func(*testing.T, *os.File){
		"write":     func(t *testing.T, f *os.File) { _, err := f.WriteString("new"); must(t, err) },
		"mapping":   func(t *testing.T, f *os.File) { mapUntilEnd(t, f, 3)[0]++ },
		"fallocate": func(t *testing.T, f *os.File) { must(t, unix.Fallocate(int(f.Fd()), 0, 0, 9)) },
		"truncate":  func(t *testing.T, f *os.File) { must(t, f.Truncate(1)) },
	} {
		mounts.run(t, name, func(t *testing.T, dir hostPair) {
			path, future := dir.join("f"), time.Now().Add(24*time.Hour)
			must(t, errors.Join(os.WriteFile(path[0], []byte("old"), 0o644), os.Chtimes(path[0], future, future)))
			f := openUntilEnd(t, path[0], os.O_RDWR)
			openUntilEnd(t, path[1], os.O_RDWR)
			before := time.Now().Add(-time.Second)
			change(t, f)
			must(t, f.Sync())
			for _, p := range path {
				st, err := os.Stat(p)
				must(t, err)
				if at := st.ModTime(); at.Before(before) || at.After(time.Now()) {
					t.Errorf("%s: mtime %v, want the time of the change", p, at)
				}
			}
		})
	}
}

func TestLargeMappingKeepsFewBases(t *testing.T) {
	c := harness.Up(t, harness.Args("--osds", "1"))
	const size, dirtyMax = 96 << 20, 64 << 20
	mnt := c.Mount()
	f := openUntilEnd(t, mnt+"/f", os.O_RDWR)
	must(t, f.Truncate(size))
	pages := mapUntilEnd(t, f, size)
	for at := 0; at < size; at += 4096 {
		pages[at] = 1
		if at == size/4 { // as the kernel may at any time; the write budget can then grow
			must(t, unix.Msync(pages, unix.MS_SYNC))
		}
	}
	var status struct {
		Data struct {
			Bases int64 `json:"page_base_bytes"`
		}
	}
	must(t, json.Unmarshal([]byte(c.Must("daemon", mnt, "status", "--json")), &status))
	if bases := status.Data.Bases; bases == 0 || bases > dirtyMax/4 {
		t.Errorf("the bases of a large file that one host maps take %d bytes", bases)
	}
}
