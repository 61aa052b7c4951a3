package fuse

import (
	"errors"
	"fmt"
	"math/bits"
	"path"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/rs/zerolog"
	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/fuse/internal/batch"
	"github.com/capstan-fs/capstan/fuse/internal/thread"
	"github.com/capstan-fs/capstan/internal/base/batchio"
	"github.com/capstan-fs/capstan/wire"
)

// The node id of a batch file is its directory's inode number below batchTag, so no process has to
// remember it. It stands for no inode, and requests that are not served here fail with ESTALE.
const (
	batchTag = maxShown + 1
	// batchTimeout is that of its name and attributes, which never change.
	batchTimeout = time.Minute
	// batchIno is its st_ino. Inodes have lower numbers, and those of snapshots higher ones.
	batchIno = 1<<52 - 1
)

func isBatchNode(node uint64) bool { return node>>inoBits == batchTag }

func batchDir(node uint64) wire.Ino { return wire.Ino(node % (1 << inoBits)) }

// batchFiles serves the batch files of a mount; see docs/internals/data.md.
type batchFiles struct {
	fs      *fileSystem
	enabled bool
	device  uint64         // the mount's number
	refusal zerolog.Logger // sampled

	budget  batch.Budget
	queues  byRequest[batch.Queue] // by handle; they end with the process (BR5)
	buffers sync.Pool              // of *[maxWrite]byte

	read, declined, failed, bytes, refused atomic.Uint64
}

func newBatchFiles(fs *fileSystem, enabled bool) *batchFiles {
	b := &batchFiles{fs: fs, enabled: enabled, refusal: fs.log.Sample(&zerolog.BurstSampler{Burst: 1, Period: time.Minute})}
	b.buffers.New = func() any { return new([maxWrite]byte) }
	return b
}

// BatchStats count the batch reads of a mount's process.
type BatchStats struct {
	Read, Declined, Failed uint64 // items
	Bytes                  uint64
	Refused                uint64 // submissions
	Memory                 int    // bytes in use now
}

// BatchStats returns the counts.
func (s *Server) BatchStats() BatchStats {
	b := s.fs.batches
	return BatchStats{b.read.Load(), b.declined.Load(), b.failed.Load(), b.bytes.Load(), b.refused.Load(), b.budget.Used()}
}

// lookup reports whether the name is that of the batch file, and then answers.
func (b *batchFiles) lookup(dir wire.Ino, name string, out *fuse.EntryOut) bool {
	if !b.enabled || name != batchio.FileName {
		return false
	}
	*out = fuse.EntryOut{NodeId: batchTag<<inoBits | uint64(dir), Attr: batchAttr()}
	out.SetEntryTimeout(batchTimeout)
	out.SetAttrTimeout(batchTimeout)
	return true
}

func batchAttr() fuse.Attr {
	return fuse.Attr{Ino: batchIno, Mode: unix.S_IFREG | 0o444, Nlink: 1, Blksize: maxWrite}
}

func (b *batchFiles) getAttr(out *fuse.AttrOut) fuse.Status {
	out.Attr = batchAttr()
	out.SetTimeout(batchTimeout)
	return fuse.OK
}

func (b *batchFiles) statx(out *fuse.StatxOut) fuse.Status {
	a := batchAttr()
	out.Statx = fuse.Statx{Mask: unix.STATX_BASIC_STATS, Ino: a.Ino, Mode: uint16(a.Mode), Nlink: a.Nlink, Blksize: a.Blksize}
	out.SetTimeout(batchTimeout)
	return fuse.OK
}

func (b *batchFiles) open(in *fuse.OpenIn, out *fuse.OpenOut) fuse.Status {
	b.fs.caller(&in.InHeader)
	if in.Flags&(unix.O_ACCMODE|unix.O_TRUNC) != unix.O_RDONLY {
		return fuse.EACCES
	}
	b.queues.put(in.Unique, batch.NewQueue(&b.budget))
	out.Fh, out.OpenFlags = in.Unique, fuse.FOPEN_DIRECT_IO|fuse.FOPEN_NONSEEKABLE|fuse.FOPEN_NOFLUSH
	return fuse.OK
}

func (b *batchFiles) release(fh uint64) {
	if q := b.queues.remove(fh); q != nil {
		q.Close()
	}
}

// submit serves the ioctl. Items are read with the rights of the thread that submits them, as by
// openat(2), so a descriptor that outlives a change of user carries no privilege.
func (b *batchFiles) submit(in *fuse.IoctlIn, arg []byte) fuse.Status {
	if !batchio.IsSubmit(in.Cmd) {
		return fuse.Status(unix.ENOTTY)
	}
	q := b.queues.get(in.Fh)
	if q == nil {
		return fuse.Status(unix.ESTALE)
	}
	items, err := batchio.ParseItems(arg)
	if err != nil {
		return status(err)
	}
	caller, err := b.inspect(&in.InHeader)
	if err != nil {
		b.refused.Add(1)
		b.refusal.Warn().Err(err).Uint32("pid", in.Pid).Msg("a program cannot use batch reads")
		return fuse.EPERM
	}
	s := &submission{files: b, caller: caller, mount: b.fs.mounted.refresh()}
	s.k = client.Caller{UID: caller.Creds.UID, GID: caller.Creds.GID, PID: in.Pid, Thread: true, Cancel: q.Closed(), Op: "BATCH",
		Ino: batchDir(in.NodeId), Job: b.fs.caller(&in.InHeader).Job, NoReadAhead: true, SkipBlocks: true}
	if b.fs.squash {
		s.k.Squash()
		caller.Creds = caller.Creds.Squashed()
	}
	if err := q.Submit(s.k.UID, items, s.read); err != nil {
		b.refused.Add(1)
		return status(err)
	}
	return fuse.OK
}

func (b *batchFiles) inspect(h *fuse.InHeader) (*batch.Caller, error) {
	if !b.fs.watches {
		return nil, fmt.Errorf("the mount cannot look at threads: %w", thread.Watchable())
	}
	caller, err := batch.Inspect(h.Pid, b.device, b.pathOf(batchDir(h.NodeId)))
	if err == nil && h.Uid != noID && (h.Uid != caller.Creds.UID || h.Gid != caller.Creds.GID) {
		return nil, errors.New("it acts with borrowed credentials")
	}
	return caller, err
}

// pathOf returns the path of a directory as a mount table would have it, or "" if that is unknown.
func (b *batchFiles) pathOf(dir wire.Ino) string {
	top := "/"
	if b.fs.places.top == innerRootNode {
		top += innerRootName
	}
	for _, node := range b.fs.places.nodes(dir) {
		if names, known := b.fs.places.path(node); known {
			return path.Join(top, path.Join(names...))
		}
	}
	return ""
}

// submission is what the items of one ioctl share.
type submission struct {
	files  *batchFiles
	caller *batch.Caller
	k      client.Caller
	mount  mountFlags
}

// read is a batch.Source.
func (s *submission) read(it batchio.Item, reserve func(int) bool) batch.Result {
	b, k, postponed := s.files, s.k, false
	k.Loan = &client.Loan{}
	data, err := b.fs.c.ReadPath(&k, &client.PathRead{Dir: s.k.Ino, Names: s.caller.Names(it.Path), Offset: it.Offset,
		Length: it.Length, Creds: &s.caller.Creds, Atime: s.mount.keepsAtime(), StrictAtime: s.mount.strictatime,
		Follow: s.caller.Follow,
		Reserve: func(n uint64) bool {
			if n > batchio.MaxResultBytes {
				return false
			}
			postponed = !reserve(1 << bits.Len64(max(n, 1)-1)) // buffers come in powers of two
			return !postponed
		}})
	errno := syscall.Errno(status(err))
	isFinal := !errors.Is(err, client.ErrDeclined) && (errno == unix.ENOENT || errno == unix.EIO)
	result := batchio.Result{Errno: batchio.Declined}
	switch {
	case err == nil:
		b.read.Add(1)
		b.bytes.Add(uint64(len(data)))
		result = batchio.Result{Data: data}
	case isFinal:
		b.failed.Add(1)
		result.Errno = errno
	case !postponed:
		b.declined.Add(1)
	}
	return batch.Result{Result: result, Release: k.Loan.Return}
}

func (b *batchFiles) readResults(in *fuse.ReadIn) (fuse.ReadResult, fuse.Status) {
	q := b.queues.get(in.Fh)
	if q == nil {
		return nil, fuse.Status(unix.ESTALE)
	} else if in.ReadFlags&readLockOwner == 0 { // all users would share the pages
		return nil, fuse.EINVAL
	}
	k, buf := b.fs.caller(&in.InHeader), b.buffers.Get().(*[maxWrite]byte)
	n, err := q.Read(buf[:min(in.Size, maxWrite)], func(over <-chan struct{}) error { return awaitUnlessKilled(&k, over) })
	if err != nil {
		b.buffers.Put(buf)
		return nil, status(err)
	}
	return b.fs.dev.read(in.Unique, buf[:n], func() { b.buffers.Put(buf) }), fuse.OK
}

// awaitUnlessKilled follows B9. The kernel reports only the first signal, so SIGKILL is polled for after that.
func awaitUnlessKilled(k *client.Caller, over <-chan struct{}) error {
	var again <-chan time.Time
	for signal := k.Cancel; ; signal, again = nil, time.After(50*time.Millisecond) {
		select {
		case <-over:
			return nil
		case <-signal:
		case <-again:
		}
		if k.Killed(k.PID) {
			return client.ErrInterrupted
		}
	}
}
