package fuse

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"sync"
	"syscall"
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/rs/zerolog"
	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/fuse/internal/hold"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
)

// device reads the kernel's requests and writes the answers; go-fuse's ProtocolServer is what lies
// between. go-fuse's own loop keeps a thread in read(2), and with it one of Go's processors until
// the runtime's monitor thread takes that away, 20 µs and more later: some ten switches of threads
// for a request that needs two, and answers from the network that wait for it. Here the descriptor
// does not block: the one thread that waits for the network waits for it too.
//
// Whoever has read a request works it off, while other goroutines read on (intake). How many are on
// their way is bounded by the kernel: one for each thread that waits, and maxBackground.
type device struct {
	ps   *fuse.ProtocolServer
	sync syncer     // nil: SYNCFS is not served
	hold *hold.Hold // or nil
	file *os.File
	conn syscall.RawConn
	fd   int // of file; good until serve returns
	log  zerolog.Logger
	max  int // bytes of a request

	background uint64 // requests that the kernel sends at most without a thread that waits

	inotify *inotifier // or nil

	protocol protocol
	init     []byte // the INIT request

	intake  intake
	readers sync.Pool
	failed  func() // ends the connection, which is not served any more
	workers *workers
	slots   *mountstate.Requests
	rooms   sync.Pool // *[]byte of midAnswer
	jobs    sync.Pool
	scratch []byte // where go-fuse believes to put what was read

	open     inFlight
	arrivals arrivals
}

// job is one request on its way.
type job struct {
	unique uint64
	cancel chan struct{}    // what INTERRUPT closes; nil until somebody may wait for it
	cut    bool             // INTERRUPT has come
	told   bool             // the answer is written
	vec    vector           // it, for writev
	slot   *mountstate.Slot // the request
	head   [1024]byte       // the answer, but for …
	data   []byte           // … the bytes that a READ found, which are not copied
	after  func()           // called when the answer is written; or nil

	loan      client.Loan // of data
	arrival   arrival
	writeBack uint64 // see writtenBack
	mayBlock  bool   // see replyMayBlock
}

const (
	inHeader  = 40 // bytes
	outHeader = 16
	maxHead   = 256 // of a request that carries data, before them
	midAnswer = 64 << 10
)

// Requests by number, as far as they are treated apart (fuse(4)).
const (
	opLookup      = 1
	opForget      = 2
	opReadlink    = 5
	opOpen        = 14
	opRead        = 15
	opWrite       = 16
	opRelease     = 18
	opGetxattr    = 22
	opListxattr   = 23
	opInit        = 26
	opReaddir     = 28
	opReleasedir  = 29
	opInterrupt   = 36
	opIoctl       = 39
	opBatchForget = 42
	opReaddirplus = 44
)

// newDevice takes fd over and answers INIT. offered are the features that the kernel has; failed is
// called when requests cannot be read any more though the file system is mounted.
func newDevice(fd int, fs fuse.RawFileSystem, opt *fuse.MountOptions, log zerolog.Logger, failed func()) (d *device, offered uint64, err error) {
	if d, err = openDevice(fd, fs, opt, log, failed); err != nil {
		return nil, 0, err
	}
	r := newReader(d)
	err = r.await()
	if err == nil {
		d.init, d.protocol, err = readInit(r.slot.Request())
	}
	if err == nil {
		d.init = bytes.Clone(d.init)
		d.work(d.ps, r.job)
	}
	if err = errors.Join(err, d.slots.Close()); err != nil {
		return nil, 0, fmt.Errorf("fuse: %w", errors.Join(err, d.file.Close()))
	}
	return d, d.protocol.flags, nil
}

// openDevice is newDevice without the INIT exchange.
func openDevice(fd int, fs fuse.RawFileSystem, opt *fuse.MountOptions, log zerolog.Logger, failed func()) (d *device, err error) {
	if err := unix.SetNonblock(fd, true); err != nil {
		return nil, fmt.Errorf("fuse: %w", errors.Join(err, unix.Close(fd)))
	}
	d = &device{ps: fuse.NewProtocolServer(fs, logPanics(*opt, log)), file: os.NewFile(uintptr(fd), "/dev/fuse"), fd: fd, log: log, max: opt.MaxWrite + maxHead + 4096,
		failed: failed, scratch: make([]byte, opt.MaxWrite), slots: &mountstate.Requests{}}
	d.sync, _ = fs.(syncer)
	d.background = uint64(opt.MaxBackground)
	d.workers = newWorkers(d.run)
	d.rooms.New = func() any { b := make([]byte, midAnswer); return &b }
	d.readers.New = func() any { return newReader(d) }
	d.jobs.New = func() any { return &job{} }
	if d.conn, err = d.file.SyscallConn(); err != nil {
		d.file.Close()
		return nil, fmt.Errorf("fuse: %w", err)
	}
	return d, nil
}

func opcode(req []byte) uint32 { return binary.NativeEndian.Uint32(req[4:]) }

// serve answers requests until the file system is unmounted and the last of them is answered.
func (d *device) serve() {
	stop := make(chan struct{})
	go d.trimSlots(stop)
	d.workers.start()
	d.workers.wait()
	close(stop)
	if err := d.slots.Close(); err != nil {
		d.log.Warn().Err(err).Msg("free request buffers")
	}
	d.file.Close()
}

// end is when no more requests come: after an unmount, or an abort.
func (d *device) end(err error) {
	if !errors.Is(err, syscall.ENODEV) && !errors.Is(err, syscall.ECONNABORTED) {
		d.log.Error().Err(err).Msg("cannot read the kernel's requests any more: the mount ends")
		go d.failed()
	}
	if d.hold != nil {
		defer d.hold.Close() // or serve would wait for its STATFS
	}
	d.open.over.Store(true)
	d.open.each((*job).interrupt)
}

// begin enters a request among those on their way.
func (d *device) begin(s *mountstate.Slot) *job {
	j, req := d.jobs.Get().(*job), s.Request()
	j.slot, j.arrival = s, d.arrivals.begin(req)
	j.unique, j.cancel, j.cut, j.told, j.data, j.after = uniqueOf(req), nil, s.Interrupted, false, nil, nil
	j.writeBack, j.mayBlock = writtenBack(req), replyMayBlock(req)
	d.open.put(j.unique, j)
	return j
}

// interrupt tells whoever works on a request that who asked has a signal. It reports whether the
// request is on its way.
func (d *device) interrupt(unique uint64) (found bool) {
	d.open.with(unique, func(j *job) {
		if found = j != nil; found {
			j.interrupt()
		}
	})
	return found
}

// interrupt is called with the job's lock in inFlight held.
func (j *job) interrupt() {
	if !j.cut && j.cancel != nil {
		close(j.cancel)
	}
	j.cut, j.slot.Interrupted = true, true
}

// cancel is closed when INTERRUPT comes for a request, or the connection ends. A channel of its own
// for each request: some wait on when it is answered. progress is valid until then.
func (d *device) cancel(unique uint64) (_ <-chan struct{}, progress *mountstate.Progress) {
	ch := make(chan struct{})
	d.open.with(unique, func(j *job) {
		if j != nil && j.cancel != nil {
			ch, progress = j.cancel, &j.slot.Progress
			return
		}
		if j != nil {
			j.cancel, progress = ch, &j.slot.Progress
		}
		if d.ended() || j != nil && j.cut {
			close(ch)
			if j != nil {
				j.cut = true
			}
		}
	})
	return ch, progress
}

// ended reports whether the connection has ended: nobody waits for an answer any more.
func (d *device) ended() bool { return d.open.over.Load() }

// pending reports whether a request has been read and its reply is not written yet.
func (d *device) pending(unique uint64) bool { return d.open.get(unique) != nil }

// work answers one request through ps, or with EIO if that is nil.
func (d *device) work(ps *fuse.ProtocolServer, j *job) {
	req := j.slot.Request()
	op := opcode(req)
	var two [2][]byte
	out, room := d.answerRoom(j, op, req, two[:0])
	in := [1][]byte{req}
	usual, refusal := ps, syscall.Errno(0)
	if d.inotify != nil {
		ps, refusal = d.inotify.route(usual, req)
	}
	if d.hold != nil && ps == usual && isChange(req) {
		d.hold.BeginChange()
		defer d.hold.EndChange()
	}
	if ps == nil {
		d.refuseWith(j, op, cmp.Or(refusal, syscall.EIO))
	} else if op == opSyncfs && d.sync != nil {
		d.answerSyncfs(j, d.sync)
	} else if n, st := ps.HandleRequest(in[:], out); st != fuse.OK {
		d.log.Error().Str("op", nameOf(op)).Stringer("status", st).Msg("a request of the kernel's that is not understood")
		d.refuse(j, op)
	} else if n > 0 && !j.told {
		d.answer(j, op, out, n)
	}
	d.open.remove(j.unique)
	if j.after != nil {
		j.after()
	}
	j.loan.Return()
	d.arrivals.end(j.arrival)
	d.slots.Put(j.slot)
	j.data, j.after, j.arrival, j.vec = nil, nil, arrival{}, vector{} // nothing is kept alive by a job that rests
	d.jobs.Put(j)
	if room != nil {
		d.rooms.Put(room)
	}
}

// answerRoom is where go-fuse may put the answer: its head, and behind that what was asked for.
// room, if any, is to be put back when it is written.
func (d *device) answerRoom(j *job, op uint32, req []byte, out [][]byte) (_ [][]byte, room *[]byte) {
	size := func(at int) int {
		if len(req) < inHeader+at+4 {
			return 0
		}
		return int(min(binary.NativeEndian.Uint32(req[inHeader+at:]), uint32(d.max)))
	}
	behind := func(head, n int) ([][]byte, *[]byte) {
		if n > midAnswer {
			return append(out, j.head[:head], make([]byte, n)), nil
		}
		r := d.rooms.Get().(*[]byte)
		return append(out, j.head[:head], (*r)[:n]), r
	}
	switch op {
	case opRead:
		// What is read comes as the client has it (readData): this is for go-fuse's arithmetic only.
		return append(out, j.head[:outHeader], d.scratch[:min(size(16), len(d.scratch))]), nil
	case opReaddir, opReaddirplus:
		return behind(outHeader, size(16))
	case opGetxattr, opListxattr:
		if n := size(0); n > 0 {
			return behind(outHeader, n)
		}
	case opIoctl:
		return append(out, j.head[:outHeader+16], make([]byte, size(28))), nil
	case opReadlink:
		return behind(outHeader, 4096)
	}
	return append(out, j.head[:]), nil
}

// background are requests at whose answer the kernel does more than wake who asked: it may let go of
// an inode, and wait for a page of it that is on its way to us.
var background = [numOps]bool{opRead: true, opWrite: true, opRelease: true, opReleasedir: true, opInit: true}

// answer writes n bytes of out, or the head of it and what a READ found.
func (d *device) answer(j *job, op uint32, out [][]byte, n int) {
	v := &j.vec
	v.reset()
	if j.data != nil {
		v.put(j.head[:outHeader])
		v.put(j.data)
	} else {
		for _, b := range out {
			b = b[:min(len(b), n)]
			v.put(b)
			n -= len(b)
		}
	}
	if errno := d.write(j, j.mayBlock); !taken(errno) {
		d.log.Error().Str("op", nameOf(op)).Str("error", errno.Error()).Int("bytes", v.bytes).Msg("the kernel does not take an answer: who asked gets EIO")
		d.refuse(j, op) // or he would wait for ever
	}
}

// refuse answers EIO.
func (d *device) refuse(j *job, op uint32) { d.refuseWith(j, op, syscall.EIO) }

func (d *device) refuseWith(j *job, op uint32, cause syscall.Errno) {
	j.answered(0, cause)
	j.vec.reset()
	j.vec.put(j.head[:outHeader])
	if errno := d.write(j, background[op%numOps]); !taken(errno) {
		d.log.Error().Str("op", nameOf(op)).Str("error", errno.Error()).Msg("nor does it take EIO")
	}
}

// taken reports whether nobody waits any more: the answer is there, or who asked is gone (ENOENT), or
// the file system is.
func taken(errno syscall.Errno) bool {
	return errno == 0 || errno == syscall.ENOENT || errno == syscall.ENODEV || errno == syscall.ECONNABORTED
}

// reply answers a request that is on its way, with body behind the header; what go-fuse makes of it
// when its handler returns is then not written.
func (d *device) reply(unique uint64, body []byte) error {
	j := d.open.get(unique)
	if j == nil {
		return syscall.ENOENT
	}
	j.answered(len(body), 0)
	j.vec.reset()
	j.vec.put(j.head[:outHeader])
	j.vec.put(body)
	errno := d.write(j, false)
	if j.told = taken(errno); errno != 0 {
		return errno
	}
	return nil
}

// answered fills the header of an answer with n bytes behind it.
func (j *job) answered(n int, errno syscall.Errno) {
	binary.NativeEndian.PutUint32(j.head[0:], uint32(outHeader+n))
	binary.NativeEndian.PutUint32(j.head[4:], -uint32(errno))
	binary.NativeEndian.PutUint64(j.head[8:], j.unique)
}

// notify writes a notification, which may block (F1). It is refused when the connection has ended:
// the descriptor's number may then be another file's.
func (d *device) notify(parts ...[]byte) error {
	var err error
	if e := d.conn.Control(func(fd uintptr) { _, err = unix.Writev(int(fd), parts) }); e != nil {
		return e
	}
	return err
}

// vector is what one writev writes.
type vector struct {
	iov   [3]unix.Iovec
	n     int
	bytes int
}

func (v *vector) reset() { *v = vector{} }

func (v *vector) put(b []byte) {
	if len(b) > 0 {
		v.iov[v.n].Base = &b[0]
		v.iov[v.n].SetLen(len(b))
		v.n++
		v.bytes += len(b)
	}
}

// write is for answers only, which are written before serve returns. It never waits, but for what
// background says; the others are raw calls, of which Go's scheduler is not told, unless they are long.
func (d *device) write(j *job, waits bool) (errno syscall.Errno) {
	v := &j.vec
	j.slot.Replying = true
	for {
		if waits || v.bytes > 16<<10 {
			_, _, errno = syscall.Syscall(unix.SYS_WRITEV, uintptr(d.fd), uintptr(unsafe.Pointer(&v.iov[0])), uintptr(v.n))
		} else {
			_, _, errno = syscall.RawSyscall(unix.SYS_WRITEV, uintptr(d.fd), uintptr(unsafe.Pointer(&v.iov[0])), uintptr(v.n))
		}
		if errno != syscall.EINTR {
			return errno
		}
	}
}

func nameOf(op uint32) string {
	if op < numOps && opNames[op] != "" {
		return opNames[op]
	}
	return fmt.Sprintf("number %d", op)
}

// loan returns the loan that ends when a request has been answered.
func (d *device) loan(unique uint64) *client.Loan {
	return &d.open.get(unique).loan
}

// read hands a READ's bytes to its answer as they are. after, if any, is called when that is written.
func (d *device) read(unique uint64, b []byte, after func()) fuse.ReadResult {
	j := d.open.get(unique)
	j.after = after
	return &readData{b, j}
}

// readData is a fuse.ReadResult that go-fuse need not copy.
type readData struct {
	b  []byte
	to *job
}

func (r *readData) Bytes([]byte) ([]byte, fuse.Status) { return r.b, fuse.OK }
func (r *readData) Size() int                          { return len(r.b) }
func (r *readData) Done()                              {}

// Readv is where go-fuse would have it put.
func (r *readData) Readv([][]byte) (int, fuse.Status) {
	if len(r.b) > 0 {
		r.to.data = r.b
	}
	return len(r.b), fuse.OK
}
