package fuse

import (
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/rs/zerolog"
	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/fuse/internal/hold"
	"github.com/capstan-fs/capstan/fuse/internal/replay"
	"github.com/capstan-fs/capstan/fuse/internal/thread"
	"github.com/capstan-fs/capstan/internal/base/ino32"
	"github.com/capstan-fs/capstan/internal/base/jobs"
	"github.com/capstan-fs/capstan/wire"
)

// fileSystem answers the kernel's requests.
type fileSystem struct {
	fuse.RawFileSystem // answers ENOSYS to what is not here
	c                  *client.Client
	log                zerolog.Logger
	fhs                handles
	places             places
	aliases            *aliases
	onePass            *onePass
	unlocker           unlocker // the fileSystem itself, unless seedBugs wraps it
	dev                *device
	watches            bool // threads can be looked at: see thread.Watchable
	own                revalidator
	retries            openRetries
	jobs               jobs.Cache
	reconnects         reconnects
	drops              linkDrops
	mounted            mountState
	idmap              *idmap // nil: idmapped mounts are not allowed
	batches            *batchFiles
	streams            streams
	hold               *hold.Hold
	squash             bool // see squashing
	folds              bool // the option ino32
}

func newFileSystem(c *client.Client, o options, log zerolog.Logger) *fileSystem {
	fs := &fileSystem{RawFileSystem: fuse.NewDefaultRawFileSystem(), c: c, log: log, places: newPlaces(c.Root()), squash: c.SquashesRoot()}
	fs.unlocker = fs
	fs.folds = o.ino32
	fs.batches = newBatchFiles(fs, o.batch)
	c.ForceLazyIO(o.lazyIO)
	if o.innerRoot && canCloneMounts() {
		fs.places.top = innerRootNode
	}
	return fs
}

func (fs *fileSystem) ino(n uint64) wire.Ino { return fs.places.ino(n) }

func (fs *fileSystem) String() string { return "capstan" }

// killed reports whether nobody waits for what a thread has asked: it has a SIGKILL pending, or the
// kernel has ended the connection and with it the request.
func (fs *fileSystem) killed(pid uint32) bool { return fs.dev.ended() || thread.Killed(pid) }

// caller is who asks. The channel that go-fuse has for INTERRUPT is not used: see device.cancel.
func (fs *fileSystem) caller(h *fuse.InHeader) client.Caller {
	op := h.Opcode % numOps
	opCounts[op].Add(1)
	fs.places.used(h.NodeId, h.Pid)
	fs.followRetry(h)
	fs.drops.threadWentOn(h.Pid)
	k := fs.callerOf(h)
	if auditedOps[op] || fs.c.CountsUsage() {
		k.Job = fs.jobs.Of(h.Pid)
	}
	if admittedOps[op] && (op != opWrite || h.Pid != 0) { // a write-back would hold the RELEASE up
		for _, ino := range fs.c.FilesToClose(&k) {
			fs.drainAllReleases(ino) // the caller may have closed the file just now
		}
	}
	return k
}

// identifyForAudit completes the caller of an OPEN that truncates, like that of an audited operation.
func (fs *fileSystem) identifyForAudit(k *client.Caller, h *fuse.InHeader) {
	fresh := fs.callerWith(h, true)
	k.UID, k.GID = fresh.UID, fresh.GID
	k.Job = fs.jobs.Of(h.Pid)
}

// callerOf is caller without its bookkeeping.
func (fs *fileSystem) callerOf(h *fuse.InHeader) client.Caller {
	return fs.callerWith(h, auditedOps[h.Opcode%numOps])
}

func (fs *fileSystem) callerWith(h *fuse.InHeader, freshIDs bool) client.Caller {
	k := client.Caller{UID: h.Uid, GID: h.Gid, PID: h.Pid, Thread: true, Request: h.Unique, Killed: fs.killed, Op: opNames[h.Opcode%numOps], Ino: fs.ino(h.NodeId)}
	k.Cancel, k.Progress = fs.dev.cancel(h.Unique)
	k.Kernel = &fs.own
	fs.idmap.complete(&k, freshIDs)
	if fs.squash {
		k.Squash()
	}
	return k
}

func (fs *fileSystem) Lookup(cancel <-chan struct{}, h *fuse.InHeader, name string, out *fuse.EntryOut) fuse.Status {
	if h.NodeId == rootNode && fs.places.top != rootNode {
		return lookupInnerRoot(name, out)
	}
	if h.NodeId == replay.OutsideNode {
		return fs.dev.inotify.pretender.ConfirmOutside(name, out)
	}
	if w := fs.own.walkOf(h); w != nil {
		return fs.own.lookup(w, place{h.NodeId, name}, out)
	}
	k := fs.caller(h)
	if fs.batches.lookup(k.Ino, name, out) || fs.retriedLookup(h, name, out) {
		return fuse.OK
	}
	e, err := fs.c.Lookup(&k, fs.ino(h.NodeId), name)
	if name == ".." && err == nil {
		fs.reconnects.wentUp(h.Pid, fs.ino(h.NodeId), e.Ino)
	}
	fs.idmap.shownTo(h, name, e.Ino)
	timed := e.TTL > 0
	fs.follow(place{h.NodeId, name}, &e, h.Pid)
	if timed {
		if err == nil {
			fs.entry(h.NodeId, name, out, &e)
		} // else node id 0: the absence may be trusted
		return fs.tell(&k, h, name, out, &e, err)
	}
	if status(err) == fuse.EINTR { // its caller is being killed
		return replay.KeepDentry
	}
	if err != nil {
		return status(err)
	}
	fs.entry(h.NodeId, name, out, &e)
	return fuse.OK
}

// follow lets the kernel move a directory that another host has renamed. The answer then has no
// timeouts, so that the next request shows whether the move was made.
func (fs *fileSystem) follow(p place, e *client.Entry, thread uint32) {
	if fs.dev.inotify.hasStandInAt(p) {
		thread = listing // the same call will ask again, and only then move the directory
	}
	if e.Attr.Mode&unix.S_IFMT == unix.S_IFDIR && fs.places.follow(p, e.Ino, thread) {
		e.TTL, e.Attr.TTL = 0, 0
	}
}

// entry fills what the kernel is told of a name.
func (fs *fileSystem) entry(dir uint64, name string, out *fuse.EntryOut, e *client.Entry) {
	fs.fillEntry(out, e)
	fs.idmap.shown(place{dir, name}, e.Ino)
	fs.onePass.shown(place{dir, name})
	fs.aliases.lookedUp(place{dir, name}, out.NodeId, e.Attr.Mode&unix.S_IFMT == unix.S_IFDIR)
	if name == "." && dir == fs.places.top {
		out.NodeId, out.Generation = dir, 0
		return
	}
	if e.Attr.Mode&unix.S_IFMT != unix.S_IFDIR {
		fs.drops.guardEntry(place{dir, name}, e.Ino, out)
		return
	}
	id, fresh := fs.places.show(dir, name, e.Ino)
	out.NodeId = id
	if id == fs.places.top {
		out.Generation = 0 // the kernel's own idea of it
	}
	if fresh {
		out.SetAttrTimeout(0) // an invalidation would miss it
	}
}

func (fs *fileSystem) Forget(nodeid, nlookup uint64) {
	if nodeid == innerRootNode || nodeid == backDoorNode || isBatchNode(nodeid) {
		return
	}
	fs.places.forget(nodeid, nlookup)
	fs.aliases.forget(nodeid, nlookup)
	fs.c.Forget(fs.ino(nodeid), nlookup)
}

func (fs *fileSystem) GetAttr(cancel <-chan struct{}, in *fuse.GetAttrIn, out *fuse.AttrOut) fuse.Status {
	if isBatchNode(in.NodeId) {
		return fs.batches.getAttr(out)
	}
	if w := fs.own.walkOf(&in.InHeader); w != nil {
		return fs.own.getAttr(w, in.NodeId, out)
	}
	k := fs.caller(&in.InHeader)
	if a, some := fs.c.Modes(fs.ino(in.NodeId)); some && fs.watches && thread.ChecksPermission(in.Pid) {
		fs.fillAttr(&out.Attr, &a)
		return fs.beforeGetattr(&in.InHeader, &a)
	}
	a, err := fs.getattr(&k, in)
	if err != nil {
		return status(err)
	}
	if st := fs.beforeGetattr(&in.InHeader, &a); !st.Ok() {
		return st
	}
	fs.drops.guardAttr(&a)
	fs.fillAttr(&out.Attr, &a)
	out.SetTimeout(attrTimeout(&a))
	return fuse.OK
}

// getattr tells the question of a stat from that before a read() or an lseek(), which names the open file.
func (fs *fileSystem) getattr(k *client.Caller, in *fuse.GetAttrIn) (client.Attr, error) {
	if in.Flags()&fuse.FUSE_GETATTR_FH != 0 {
		if h := fs.fhs.get(in.Fh()); h != nil {
			fs.revalidated(h, func() bool { return fs.watches && thread.Seeks(in.Pid) })
			return fs.c.Revalidate(k, h.f, func() bool { return !fs.watches || thread.Seeks(in.Pid) })
		}
	}
	return fs.c.Getattr(k, fs.ino(in.NodeId))
}

func (fs *fileSystem) Statx(cancel <-chan struct{}, in *fuse.StatxIn, out *fuse.StatxOut) fuse.Status {
	if isBatchNode(in.NodeId) {
		return fs.batches.statx(out)
	}
	k := fs.caller(&in.InHeader)
	a, err := fs.c.Getattr(&k, fs.ino(in.NodeId))
	if err != nil {
		return status(err)
	}
	fs.drops.guardAttr(&a)
	fs.fillStatx(&out.Statx, &a)
	out.SetTimeout(attrTimeout(&a))
	return fuse.OK
}

func (fs *fileSystem) SetAttr(cancel <-chan struct{}, in *fuse.SetAttrIn, out *fuse.AttrOut) fuse.Status {
	k := fs.caller(&in.InHeader)
	s := setattr(in)
	if s.Set == 0 && fs.watches && thread.Chowns(in.Pid) && fs.idmap.identify(&k) {
		s.Set = wire.SetKillSuid
	}
	if err := fs.keepSetIDInCopyUp(&k, in, &s); err != nil {
		return status(err)
	}
	a, err := fs.changeAttrs(&k, in, s)
	if err != nil {
		return status(err)
	}
	fs.fillAttr(&out.Attr, &a)
	out.SetTimeout(attrTimeout(&a))
	return fuse.OK
}

func (fs *fileSystem) changeAttrs(k *client.Caller, in *fuse.SetAttrIn, s client.SetAttr) (client.Attr, error) {
	if fh, named := in.GetFh(); named {
		if h := fs.fhs.get(fh); h != nil {
			return fs.c.Fsetattr(k, h.f, s)
		}
	}
	return fs.c.Setattr(k, fs.ino(in.NodeId), s)
}

func (fs *fileSystem) made(h *fuse.InHeader, name string, e client.Entry, err error, out *fuse.EntryOut) fuse.Status {
	if err != nil {
		return status(err)
	}
	fs.entry(h.NodeId, name, out, &e)
	fs.idmap.shownTo(h, name, e.Ino)
	out.SetAttrTimeout(0) // the kernel does not know it yet: an invalidation would miss it
	return fuse.OK
}

func (fs *fileSystem) Mknod(cancel <-chan struct{}, in *fuse.MknodIn, name string, out *fuse.EntryOut) fuse.Status {
	k := fs.caller(&in.InHeader)
	e, err := fs.c.Mknod(&k, fs.ino(in.NodeId), name, client.Make{Mode: in.Mode, Umask: in.Umask, Rdev: in.Rdev})
	return fs.made(&in.InHeader, name, e, err, out)
}

func (fs *fileSystem) Mkdir(cancel <-chan struct{}, in *fuse.MkdirIn, name string, out *fuse.EntryOut) fuse.Status {
	k := fs.caller(&in.InHeader)
	e, err := fs.c.Mknod(&k, fs.ino(in.NodeId), name, client.Make{Mode: in.Mode&07777 | unix.S_IFDIR, Umask: in.Umask})
	return fs.made(&in.InHeader, name, e, err, out)
}

func (fs *fileSystem) Symlink(cancel <-chan struct{}, h *fuse.InHeader, target, name string, out *fuse.EntryOut) fuse.Status {
	k := fs.caller(h)
	e, err := fs.c.Mknod(&k, fs.ino(h.NodeId), name, client.Make{Mode: 0777 | unix.S_IFLNK, Target: target})
	return fs.made(h, name, e, err, out)
}

func (fs *fileSystem) Readlink(cancel <-chan struct{}, h *fuse.InHeader) ([]byte, fuse.Status) {
	k := fs.caller(h)
	t, err := fs.c.Readlink(&k, fs.ino(h.NodeId))
	fs.linkRead(fs.ino(h.NodeId))
	return []byte(t), status(err)
}

// Access is the kernel's own business under default_permissions.
func (fs *fileSystem) Access(<-chan struct{}, *fuse.AccessIn) fuse.Status { return fuse.ENOSYS }

// ---- files -----------------------------------------------------------------------------

// openFlags: a handle is cached or direct for all its life (F8): direct where somebody else
// may be writing, and for O_APPEND (B3, B5). Only with O_DIRECT may writes run side by side (B13).
func openFlags(f *client.File, flags uint32) uint32 {
	switch {
	case f.Direct && flags&(unix.O_DIRECT|unix.O_APPEND) == unix.O_DIRECT:
		return fuse.FOPEN_DIRECT_IO | fuse.FOPEN_PARALLEL_DIRECT_WRITES
	case f.Direct:
		return fuse.FOPEN_DIRECT_IO
	case f.Keep:
		return fuse.FOPEN_KEEP_CACHE
	}
	return 0
}

func (fs *fileSystem) Open(cancel <-chan struct{}, in *fuse.OpenIn, out *fuse.OpenOut) fuse.Status {
	if isBatchNode(in.NodeId) {
		return fs.batches.open(in, out)
	}
	if st := fs.beforeOpen(in); !st.Ok() {
		return st
	}
	k := fs.caller(&in.InHeader)
	if in.Flags&unix.O_TRUNC != 0 {
		fs.identifyForAudit(&k, &in.InHeader)
	}
	if err := fs.checkOldProgram(&k, in); err != nil {
		return status(err)
	}
	f, err := fs.c.Open(&k, fs.ino(in.NodeId), in.Flags, in.Mode&fuse.OPEN_KILL_SUIDGID != 0)
	if err != nil {
		return status(err)
	}
	out.Fh = fs.addHandle(&in.InHeader, f, in.Flags)
	fs.opened(out.Fh, in.Flags)
	out.OpenFlags = openFlags(f, in.Flags)
	return fuse.OK
}

// readLockOwner is FUSE_READ_LOCKOWNER (fuse(4)): the kernel sets it in READs that bypass its pages.
const readLockOwner = 1 << 1

func (fs *fileSystem) Read(cancel <-chan struct{}, in *fuse.ReadIn, buf []byte) (fuse.ReadResult, fuse.Status) {
	if isBatchNode(in.NodeId) {
		return fs.batches.readResults(in)
	}
	h := fs.fhs.get(in.Fh)
	if h == nil {
		return nil, fuse.EBADF
	}
	k := fs.caller(&in.InHeader)
	fs.fileRead(h, in.Flags)
	k.Loan, k.Uncached = fs.dev.loan(in.Unique), in.Flags&unix.O_DIRECT != 0
	if in.ReadFlags&readLockOwner != 0 { // only a read() that bypasses the pages has an owner
		b, err := fs.c.Read(&k, h.f, in.Offset, int(in.Size))
		if err != nil {
			return nil, status(err)
		}
		return fs.dev.read(in.Unique, b, nil), fuse.OK
	}
	b, err := fs.c.ReadPage(&k, h.f, in.Offset, int(in.Size))
	if err != nil {
		fs.c.Paged(h.f)
		return nil, status(err)
	}
	return fs.dev.read(in.Unique, b, func() { fs.c.Paged(h.f) }), fuse.OK
}

func (fs *fileSystem) Write(cancel <-chan struct{}, in *fuse.WriteIn, data []byte) (uint32, fuse.Status) {
	h := fs.fhs.get(in.Fh)
	if h == nil {
		return 0, fuse.EBADF
	}
	k := fs.caller(&in.InHeader)
	n, err := fs.c.Write(&k, h.f, data, in.Offset, client.WriteFlags{
		Append:   in.Flags&syscall.O_APPEND != 0 && in.WriteFlags&fuse.WRITE_CACHE == 0,
		Cached:   !h.f.Direct && in.WriteFlags&(fuse.WRITE_CACHE|fuse.WRITE_LOCKOWNER) == 0,
		FromMmap: in.WriteFlags&fuse.WRITE_CACHE != 0,
		Kill:     in.WriteFlags&fuse.WRITE_KILL_SUIDGID != 0,
		Sync:     in.Flags&syscall.O_DSYNC != 0 && in.WriteFlags&fuse.WRITE_CACHE == 0,
		DataOnly: in.Flags&syscall.O_SYNC == syscall.O_DSYNC,
	})
	return uint32(n), status(err)
}

// Writev: the device hands data in one piece.
func (fs *fileSystem) Writev(cancel <-chan struct{}, in *fuse.WriteIn, data [][]byte) (uint32, fuse.Status) {
	if len(data) == 1 {
		return fs.Write(cancel, in, data[0])
	}
	return 0, fuse.ENOSYS
}

func (fs *fileSystem) Lseek(cancel <-chan struct{}, in *fuse.LseekIn, out *fuse.LseekOut) fuse.Status {
	h := fs.fhs.get(in.Fh)
	if h == nil {
		return fuse.EBADF
	}
	if in.Whence != unix.SEEK_DATA && in.Whence != unix.SEEK_HOLE {
		return fuse.EINVAL
	}
	k := fs.caller(&in.InHeader)
	off, err := fs.c.Lseek(&k, h.f, in.Offset, in.Whence == unix.SEEK_HOLE)
	out.Offset = off
	return status(err)
}

func (fs *fileSystem) Fsync(cancel <-chan struct{}, in *fuse.FsyncIn) fuse.Status {
	h := fs.fhs.get(in.Fh)
	if h == nil {
		return fuse.EBADF
	}
	k := fs.caller(&in.InHeader)
	const fdatasync = 1 // FUSE_FSYNC_FDATASYNC
	if in.FsyncFlags&fdatasync != 0 {
		return status(fs.c.Fdatasync(&k, h.f))
	}
	return status(fs.c.Fsync(&k, h.f))
}

func (fs *fileSystem) Fallocate(cancel <-chan struct{}, in *fuse.FallocateIn) fuse.Status {
	h := fs.fhs.get(in.Fh)
	if h == nil {
		return fuse.EBADF
	}
	k := fs.caller(&in.InHeader)
	err := fs.c.Fallocate(&k, h.f, in.Offset, in.Length, in.Mode)
	if err == nil && fs.syncs(h) {
		err = fs.c.Fsync(&k, h.f)
	}
	return status(err)
}

// CopyFileRange copies without handing the bytes to the kernel, which has written its dirty
// pages of both ranges before it asks, and drops those of the second afterwards.
func (fs *fileSystem) CopyFileRange(cancel <-chan struct{}, in *fuse.CopyFileRangeIn) (uint32, fuse.Status) {
	from, to := fs.fhs.get(in.FhIn), fs.fhs.get(in.FhOut)
	if from == nil || to == nil {
		return 0, fuse.EBADF
	}
	if in.Flags != 0 {
		return 0, fuse.EINVAL
	}
	if fs.syncs(to) || to.inherited { // the kernel then copies with WRITEs, which carry the flags of the open file
		return 0, fuse.ENOTSUP
	}
	return fs.copyRange(in, from, to)
}

func (fs *fileSystem) copyRange(in *fuse.CopyFileRangeIn, from, to *handle) (uint32, fuse.Status) {
	k := fs.caller(&in.InHeader)
	fs.handleRead(from)
	n, err := fs.c.CopyRange(&k, from.f, in.OffIn, to.f, in.OffOut, in.Len)
	return uint32(n), status(err)
}

// ---- directories -----------------------------------------------------------------------

func (fs *fileSystem) OpenDir(cancel <-chan struct{}, in *fuse.OpenIn, out *fuse.OpenOut) fuse.Status {
	if st := fs.beforeOpen(in); !st.Ok() {
		return st
	}
	if fs.barsIndexer(&in.InHeader) {
		return fuse.EACCES
	}
	k := fs.caller(&in.InHeader)
	f, err := fs.c.Open(&k, fs.ino(in.NodeId), 0, false)
	if err != nil {
		return status(err)
	}
	out.Fh = fs.addHandle(&in.InHeader, f, in.Flags)
	return fuse.OK
}

func (fs *fileSystem) ReadDir(cancel <-chan struct{}, in *fuse.ReadIn, out *fuse.DirEntryList) fuse.Status {
	h := fs.fhs.get(in.Fh)
	if h == nil {
		return fuse.EBADF
	}
	k := fs.caller(&in.InHeader)
	fs.dirRead(h, in.Flags)
	if row, needed := fs.snapDirRow(in); needed {
		out.AddDirEntry(row)
	}
	after, offsetOf := fs.resumeListing(h, in.Offset)
	return status(fs.c.Readdir(&k, h.f, after, func(e *client.DirEntry) bool {
		return out.AddDirEntry(fuse.DirEntry{Name: e.Name, Ino: fs.shownIno(e.Ino), Mode: e.Mode, Off: offsetOf(e.Cookie)})
	}))
}

func (fs *fileSystem) ReadDirPlus(cancel <-chan struct{}, in *fuse.ReadIn, out *fuse.DirEntryList) fuse.Status {
	h := fs.fhs.get(in.Fh)
	if h == nil {
		return fuse.EBADF
	}
	k := fs.caller(&in.InHeader)
	fs.dirRead(h, in.Flags)
	if row, needed := fs.snapDirRow(in); needed {
		out.AddDirLookupEntry(row)
	}
	rows := fs.c.NewRows(&k, h.f)
	after, offsetOf := fs.resumeListing(h, in.Offset)
	err := fs.c.Readdir(&k, h.f, after, func(e *client.DirEntry) bool {
		o := out.AddDirLookupEntry(fuse.DirEntry{Name: e.Name, Ino: fs.shownIno(e.Ino), Mode: e.Mode, Off: offsetOf(e.Cookie)})
		if o == nil {
			return false
		}
		if x, ok := rows.Entry(e); ok { // the reference is counted only for a row that fits
			fs.follow(place{in.NodeId, e.Name}, &x, listing)
			fs.entry(in.NodeId, e.Name, o, &x)
			o.SetEntryTimeout(x.TTL)
		}
		return true
	})
	fs.tellRows(&in.InHeader, out, rows)
	return status(err)
}

func (fs *fileSystem) ReleaseDir(in *fuse.ReleaseIn) {
	if h := fs.fhs.remove(in.Fh); h != nil {
		fs.streams.release(h)
		fs.c.Release(h.f)
	}
}

func (fs *fileSystem) FsyncDir(cancel <-chan struct{}, in *fuse.FsyncIn) fuse.Status {
	return fs.Fsync(cancel, in)
}

func (fs *fileSystem) StatFs(cancel <-chan struct{}, h *fuse.InHeader, out *fuse.StatfsOut) fuse.Status {
	if fs.hold.Park(h.Pid) {
		return fuse.OK
	}
	fs.beforeStatfs(h)
	k := fs.caller(h)
	s, err := fs.c.StatfsAt(&k, fs.ino(h.NodeId))
	if err != nil {
		return status(err)
	}
	out.Bsize, out.Frsize = blockSize, blockSize
	out.Blocks = s.Total / blockSize
	out.Bfree = (s.Avail + s.Unavailable) / blockSize
	out.Bavail = s.Avail / blockSize
	out.Files = s.Inodes + 1<<40
	out.Ffree = 1 << 40
	if s.MaxInodes != 0 {
		out.Files, out.Ffree = s.MaxInodes, s.MaxInodes-min(s.Inodes, s.MaxInodes)
	}
	if fs.folds && out.Files >= ino32.Limit {
		out.Files, out.Ffree = ino32.Limit-1, ino32.Limit-1-min(s.Inodes, ino32.Limit/2)
	}
	out.NameLen = wire.MaxName
	return fuse.OK
}
