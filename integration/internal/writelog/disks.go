package writelog

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"sync"
	"syscall"
	"testing"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
)

// Disks are files for loop devices. Their contents are in memory.
type Disks struct {
	dir string

	mu       sync.Mutex
	contents contents
	history  *History     // nil unless Record runs
	dirty    map[int]bool // the disks with recorded writes since their last flush
}

// Mount returns blank disks of the given sizes in bytes. They end with the test.
func Mount(t *testing.T, sizes ...int64) *Disks {
	d, root := &Disks{dir: t.TempDir(), contents: contents{}}, &fs.Inode{}
	_, err := fs.Mount(d.dir, root, &fs.Options{
		MountOptions: fuse.MountOptions{Name: "writelog", DirectMount: true, MaxWrite: 1 << 20, DisableXAttrs: true, DisableSplice: true},
		OnAdd: func(ctx context.Context) {
			for i, size := range sizes {
				root.AddChild(fmt.Sprint(i), root.NewPersistentInode(ctx, &file{disks: d, disk: i, size: size}, fs.StableAttr{}), false)
			}
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := syscall.Unmount(d.dir, syscall.MNT_DETACH); err != nil {
			t.Error(err)
		}
	})
	return d
}

// Path is the file of a disk.
func (d *Disks) Path(disk int) string { return filepath.Join(d.dir, fmt.Sprint(disk)) }

// Record runs a procedure. What was written before it counts as durable.
func (d *Disks) Record(procedure func()) *History {
	d.mu.Lock()
	h := &History{before: maps.Clone(d.contents)}
	d.history, d.dirty = h, map[int]bool{}
	d.mu.Unlock()
	procedure()
	d.mu.Lock()
	defer d.mu.Unlock()
	d.history = nil
	return h
}

// Rewind cuts the power between flush n of a history and the next. Nothing may have the disks open,
// except their loop devices.
func (d *Disks) Rewind(h *History, n int, chance *rand.Rand) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.contents = h.after(n, chance)
}

// Has reports whether a text occurs within a page of a disk.
func (d *Disks) Has(disk int, text string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	for at, p := range d.contents {
		if at.disk == disk && bytes.Contains(p[:], []byte(text)) {
			return true
		}
	}
	return false
}

// update replaces the bytes of a disk from off on. Its caller holds mu.
func (d *Disks) update(disk int, off int64, data []byte) {
	for len(data) > 0 {
		at, next := address{disk, off / pageBytes}, new(page)
		if old := d.contents[at]; old != nil {
			*next = *old
		}
		n := copy(next[off%pageBytes:], data)
		d.store(at, next)
		off, data = off+int64(n), data[n:]
	}
}

func (d *Disks) store(at address, p *page) {
	d.contents.set(at, p)
	if d.history != nil {
		d.history.writes = append(d.history.writes, write{at, p})
		d.dirty[at.disk] = true
	}
}

// file is one disk. A loop device turns a flush into Fsync, and discards and zeroing into Allocate.
type file struct {
	fs.Inode
	disks *Disks
	disk  int
	size  int64
}

func (f *file) Getattr(_ context.Context, _ fs.FileHandle, out *fuse.AttrOut) syscall.Errno {
	out.Mode, out.Size = 0o600, uint64(f.size)
	return 0
}

// Statfs gives the loop device the granularity of its discards.
func (f *file) Statfs(_ context.Context, out *fuse.StatfsOut) syscall.Errno {
	out.Bsize = pageBytes
	return 0
}

func (f *file) Open(context.Context, uint32) (fs.FileHandle, uint32, syscall.Errno) {
	return nil, fuse.FOPEN_DIRECT_IO, 0
}

func (f *file) Read(_ context.Context, _ fs.FileHandle, dst []byte, off int64) (fuse.ReadResult, syscall.Errno) {
	f.disks.mu.Lock()
	defer f.disks.mu.Unlock()
	dst = dst[:max(0, min(int64(len(dst)), f.size-off))]
	clear(dst)
	for done := int64(0); done < int64(len(dst)); done += pageBytes - (off+done)%pageBytes {
		if p := f.disks.contents[address{f.disk, (off + done) / pageBytes}]; p != nil {
			copy(dst[done:], p[(off+done)%pageBytes:])
		}
	}
	return fuse.ReadResultData(dst), 0
}

func (f *file) Write(_ context.Context, _ fs.FileHandle, data []byte, off int64) (uint32, syscall.Errno) {
	f.disks.mu.Lock()
	defer f.disks.mu.Unlock()
	f.disks.update(f.disk, off, data)
	return uint32(len(data)), 0
}

func (f *file) Allocate(_ context.Context, _ fs.FileHandle, off, n uint64, _ uint32) syscall.Errno {
	d := f.disks
	d.mu.Lock()
	defer d.mu.Unlock()
	for from, end := int64(off), int64(off+n); from < end; {
		at, to := address{f.disk, from / pageBytes}, min(end, (from/pageBytes+1)*pageBytes)
		switch {
		case d.contents[at] == nil:
		case to-from == pageBytes:
			d.store(at, nil)
		default:
			d.update(f.disk, from, make([]byte, to-from))
		}
		from = to
	}
	return 0
}

func (f *file) Fsync(context.Context, fs.FileHandle, uint32) syscall.Errno {
	d := f.disks
	d.mu.Lock()
	defer d.mu.Unlock()
	if h := d.history; h != nil && d.dirty[f.disk] {
		h.Flushes = append(h.Flushes, Flush{f.disk, len(h.writes)})
		d.dirty[f.disk] = false
	}
	return 0
}
