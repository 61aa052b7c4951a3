package fuse

import (
	"strings"
	"sync/atomic"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/wire"
)

// A stand-in is an inode that only the replaying thread gets to see. Any other thread that meets its
// dentry asks again, since it has no timeout, and gets another node id (IN2). Their ids lie above those
// of batch files, so they too are forgotten without effect.
const (
	standInBits = inoBits - 2
	// outsideNode is the first. It is a directory from which names arrive and to which they leave.
	outsideNode = batchTag<<inoBits | 2<<standInBits
)

// outsideName leads there from the root. It is too long for a real entry.
var outsideName = strings.Repeat(".", wire.MaxName+2)

func isStandIn(node uint64) bool { return node>>standInBits == outsideNode>>standInBits }

// pretended are the requests that a pretender serves. Its ENOSYS to another would turn that off for all.
var pretended = opSet("LOOKUP", "GETATTR", "GETXATTR", "MKNOD", "MKDIR", "UNLINK", "RMDIR", "RENAME", "SETATTR",
	"REMOVEXATTR", "OPEN", "FLUSH")

// pretender answers the replaying thread from memory (IN4), and changes nothing (IN1).
type pretender struct {
	fuse.RawFileSystem
	fs       *fileSystem
	scene    atomic.Pointer[scene]
	arrival  atomic.Pointer[scene] // the last that has given a stand-in a name
	truthful atomic.Bool           // the thread's lookups go to the real file system
	attrs    attrGate
}

// scene is what one system call is to find. Other names than present do not exist.
type scene struct {
	present, absent place
	node            uint64 // at present, if the kernel knows it; else the stand-in is there
	standIn         uint64
	isDir           bool
	lastLink        bool

	sawPresent, sawAbsent atomic.Bool
	file                  atomic.Int32 // an O_PATH descriptor, for SetAttr
}

func (p *pretender) concerns(dir uint64) bool {
	s := p.scene.Load()
	return s.present.dir == dir || s.absent.dir == dir
}

func (p *pretender) standInAttr(node uint64) fuse.Attr {
	if node == outsideNode || p.scene.Load().isDir {
		return fuse.Attr{Ino: node, Mode: unix.S_IFDIR | 0o700, Nlink: 1}
	}
	return fuse.Attr{Ino: node, Mode: unix.S_IFREG | 0o600, Nlink: 1}
}

func (p *pretender) standInEntry(node uint64, out *fuse.EntryOut) fuse.Status {
	*out = fuse.EntryOut{NodeId: node, Attr: p.standInAttr(node)}
	return fuse.OK
}

func (p *pretender) Lookup(_ <-chan struct{}, h *fuse.InHeader, name string, out *fuse.EntryOut) fuse.Status {
	s, at := p.scene.Load(), place{h.NodeId, name}
	switch {
	case name == outsideName:
		return p.standInEntry(outsideNode, out)
	case at == s.absent:
		s.sawAbsent.Store(true)
		p.fs.aliases.dropped(at)
		return fuse.ENOENT
	case at != s.present:
		return fuse.EINTR // the one answer that leaves a dentry as it is
	}
	s.sawPresent.Store(true)
	e, unknown := p.fs.c.CachedEntry(p.fs.ino(s.node), s.isDir)
	if unknown != nil {
		p.fs.aliases.dropped(at)
		return p.standInEntry(s.standIn, out)
	}
	p.fs.fillEntry(out, &e)
	p.fs.aliases.lookedUp(at, s.node, s.isDir)
	if s.isDir {
		out.NodeId, _ = p.fs.places.again(s.node)
	} else {
		p.fs.drops.guardEntry(at, out)
	}
	if s.lastLink {
		out.Nlink = 1
	}
	return fuse.OK
}

func (p *pretender) GetAttr(_ <-chan struct{}, in *fuse.GetAttrIn, out *fuse.AttrOut) fuse.Status {
	if isStandIn(in.NodeId) {
		out.Attr = p.standInAttr(in.NodeId)
		return fuse.OK
	}
	return p.fs.own.getAttr(&ownWalk{}, in.NodeId, out)
}

func (p *pretender) GetXAttr(_ <-chan struct{}, h *fuse.InHeader, name string, dest []byte) (uint32, fuse.Status) {
	if isStandIn(h.NodeId) {
		return 0, fuse.ENODATA
	}
	return p.fs.own.getACL(h.NodeId, name, dest)
}

func (p *pretender) Mknod(_ <-chan struct{}, _ *fuse.MknodIn, _ string, out *fuse.EntryOut) fuse.Status {
	return p.standInEntry(p.scene.Load().standIn, out)
}

func (p *pretender) Mkdir(_ <-chan struct{}, _ *fuse.MkdirIn, _ string, out *fuse.EntryOut) fuse.Status {
	return p.standInEntry(p.scene.Load().standIn, out)
}

// staged refuses a call that has taken a name from the kernel's cache. The kernel would apply it to a
// live inode (W3).
func (p *pretender) staged() fuse.Status {
	if s := p.scene.Load(); !s.sawPresent.Load() || s.absent != (place{}) && !s.sawAbsent.Load() {
		return fuse.EAGAIN
	}
	return fuse.OK
}

func (p *pretender) Unlink(<-chan struct{}, *fuse.InHeader, string) fuse.Status { return p.staged() }
func (p *pretender) Rmdir(<-chan struct{}, *fuse.InHeader, string) fuse.Status  { return p.staged() }

func (p *pretender) Rename(<-chan struct{}, *fuse.RenameIn, string, string) fuse.Status {
	return p.staged()
}

func (*pretender) RemoveXAttr(<-chan struct{}, *fuse.InHeader, string) fuse.Status { return fuse.OK }
func (*pretender) Flush(<-chan struct{}, *fuse.FlushIn) fuse.Status                { return fuse.OK }

// Open gives the handle 0, whose RELEASE is ignored.
func (*pretender) Open(_ <-chan struct{}, _ *fuse.OpenIn, out *fuse.OpenOut) fuse.Status {
	out.OpenFlags = fuse.FOPEN_DIRECT_IO | fuse.FOPEN_KEEP_CACHE | fuse.FOPEN_NOFLUSH
	return fuse.OK
}

// SetAttr answers with the attributes that the kernel has. It adopts them whatever has happened since, and
// would cut the pages of a file that has grown (W4). So earlier replies are voided, and later requests wait.
func (p *pretender) SetAttr(_ <-chan struct{}, in *fuse.SetAttrIn, out *fuse.AttrOut) fuse.Status {
	if !isStandIn(in.NodeId) {
		p.attrs.shut()
		(&notifier{dev: p.fs.dev}).inode(in.NodeId, -1)
	}
	x, err := cachedStat(int(p.scene.Load().file.Load()))
	if err != nil {
		return fuse.EIO
	}
	out.Attr = fuse.Attr{Ino: x.Ino, Size: x.Size, Blocks: x.Blocks, Blksize: x.Blksize, Mode: uint32(x.Mode), Nlink: x.Nlink,
		Owner: fuse.Owner{Uid: x.Uid, Gid: x.Gid},
		Atime: uint64(x.Atime.Sec), Atimensec: x.Atime.Nsec,
		Mtime: uint64(x.Mtime.Sec), Mtimensec: x.Mtime.Nsec,
		Ctime: uint64(x.Ctime.Sec), Ctimensec: x.Ctime.Nsec}
	return fuse.OK
}

// cachedStat sends no request.
func cachedStat(fd int) (x unix.Statx_t, err error) {
	err = unix.Statx(fd, "", unix.AT_EMPTY_PATH|unix.AT_STATX_DONT_SYNC, unix.STATX_BASIC_STATS, &x)
	return x, err
}

// attrGate is shut from the reply to a SETATTR until its system call has returned. In between, that
// thread needs nothing but a processor.
type attrGate struct {
	opened atomic.Pointer[chan struct{}] // nil while it is open
	count  atomic.Uint64
}

const attrGateLimit = time.Second

func (g *attrGate) shut() {
	g.opened.CompareAndSwap(nil, new(make(chan struct{})))
	g.count.Add(1)
}

func (g *attrGate) open() {
	if opened := g.opened.Swap(nil); opened != nil {
		close(*opened)
	}
}

// await returns how often the gate had been shut before.
func (g *attrGate) await() uint64 {
	count := g.count.Load()
	if opened := g.opened.Load(); opened != nil {
		select {
		case <-*opened:
		case <-time.After(attrGateLimit):
		}
	}
	return count
}
