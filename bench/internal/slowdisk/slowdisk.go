// Package slowdisk emulates disks whose latency matters as much as their rate.
//
//	ext4 ──▶ loop device ──▶ FUSE file, served by this process ──▶ queue ──▶ memory
//
// A control group's throttle cannot do that: it lets a burst through and then stalls every request
// until its next time slice.
package slowdisk

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/bench/internal/rig"
)

// Set is a number of equal disks. Disk i is mounted on Dir/i.
type Set struct {
	Dir    string
	images []*image
}

// Mount makes n disks without a speed limit, until the end of the Scope.
func Mount(parent string, n, sizeBytes int) *Set {
	s, dir := &Set{Dir: rig.TempDir(parent, "disks")}, rig.TempDir(parent, "images")
	for range n {
		data := rig.Get(unix.Mmap(-1, 0, sizeBytes, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON|unix.MAP_NORESERVE))
		// The mapping stays, because requests may still arrive after a forced unmount.
		rig.Defer(func() error { return unix.Madvise(data, unix.MADV_DONTNEED) })
		s.images = append(s.images, &image{data: data})
	}
	root := &fs.Inode{}
	rig.DeferUnmount(dir)
	rig.Get(fs.Mount(dir, root, &fs.Options{
		MountOptions: fuse.MountOptions{Name: "slowdisk", DirectMount: true, MaxWrite: 1 << 20, DisableXAttrs: true, DisableSplice: true},
		OnAdd: func(ctx context.Context) {
			for i, m := range s.images {
				root.AddChild(fmt.Sprint(i), root.NewPersistentInode(ctx, m, fs.StableAttr{}), false)
			}
		},
	}))
	for i := range n {
		rig.MountImage(fmt.Sprint(s.Dir, "/", i), fmt.Sprint(dir, "/", i))
	}
	return s
}

// Limit runs f with all disks at a speed.
func (s *Set) Limit(speed Speed, f func()) {
	s.setSpeed(speed)
	defer s.setSpeed(Speed{})
	f()
}

func (s *Set) setSpeed(speed Speed) {
	for _, m := range s.images {
		m.queue.mu.Lock()
		m.queue.speed = speed
		m.queue.mu.Unlock()
	}
}

// image is the file behind one loop device. It has no write cache, so a flush is free.
type image struct {
	fs.Inode
	data  []byte
	queue queue
}

func (m *image) Getattr(_ context.Context, _ fs.FileHandle, out *fuse.AttrOut) syscall.Errno {
	out.Mode, out.Size = 0o600, uint64(len(m.data))
	return 0
}

func (m *image) Open(context.Context, uint32) (fs.FileHandle, uint32, syscall.Errno) {
	return nil, fuse.FOPEN_DIRECT_IO, 0
}

// Fsync tells the kernel to report success without asking again.
func (m *image) Fsync(context.Context, fs.FileHandle, uint32) syscall.Errno { return syscall.ENOSYS }

func (m *image) Read(_ context.Context, _ fs.FileHandle, dst []byte, off int64) (fuse.ReadResult, syscall.Errno) {
	part := m.part(off, len(dst))
	return fuse.ReadResultData(part), sleep(m.queue.add(time.Now(), off, len(part)))
}

func (m *image) Write(_ context.Context, _ fs.FileHandle, src []byte, off int64) (uint32, syscall.Errno) {
	began := time.Now()
	n := copy(m.part(off, len(src)), src)
	return uint32(n), sleep(m.queue.add(began, off, n) - time.Since(began))
}

func (m *image) part(off int64, n int) []byte {
	rest := m.data[min(off, int64(len(m.data))):]
	return rest[:min(n, len(rest))]
}

// sleep is more exact than time.Sleep, which rounds short waits up to a millisecond.
func sleep(d time.Duration) syscall.Errno {
	if d <= 0 {
		return 0
	}
	for left := unix.NsecToTimespec(d.Nanoseconds()); ; {
		if err := unix.Nanosleep(&left, &left); !errors.Is(err, unix.EINTR) {
			return fs.ToErrno(err)
		}
	}
}
