package replay

import (
	"strings"
	"sync/atomic"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/fuse/internal/pathfd"
	"github.com/capstan-fs/capstan/wire"
)

// A stand-in is an inode that only the replaying thread gets to see. Any other thread that meets its
// dentry asks again, since it has no timeout, and gets another node id (IN2). Their ids lie above those
// of batch files, so they too are forgotten without effect.
const (
	standInBits = 54
	// OutsideNode is the first. It is a directory from which names arrive and to which they leave.
	OutsideNode = 0xff<<56 | 2<<standInBits
)

// KeepDentry is the one error of a LOOKUP that leaves the dentry, and what is mounted on it, as it is. Newer
// kernels treat EINTR likewise, but those of RHEL 8 and 9 do not.
const KeepDentry = fuse.Status(unix.ENOMEM)

// outsideName leads there from the root. It is too long for a real entry.
var outsideName = strings.Repeat(".", wire.MaxName+2)

// IsStandIn reports whether a node id is that of one.
func IsStandIn(node uint64) bool { return node>>standInBits == OutsideNode>>standInBits }

// Pretender answers the replaying thread from memory (IN4), and changes nothing (IN1).
type Pretender struct {
	fuse.RawFileSystem
	mount    Mount
	scene    atomic.Pointer[scene]
	arrival  atomic.Pointer[scene] // the last that has given a stand-in a name
	lent     atomic.Pointer[scene] // the last that has moved a real directory outside
	truthful atomic.Bool
	attrs    attrGate
}

// scene is what one system call is to find. Other names than present do not exist.
type scene struct {
	present, absent entry
	node            uint64 // at present, if the kernel knows it; else the stand-in is there
	standIn         uint64
	isDir           bool
	lastLink        bool
	watched         bool // the event is for the watchers of the inode itself

	sawPresent, sawAbsent atomic.Bool
	refused               atomic.Bool  // see mayReplace
	file                  atomic.Int32 // an O_PATH descriptor, for SetAttr
}

func newPretender(m Mount) *Pretender {
	p := &Pretender{RawFileSystem: fuse.NewDefaultRawFileSystem(), mount: m}
	p.scene.Store(&scene{})
	return p
}

// Truthfully lets the lookups of fn see the real file system. It holds no lock that those of programs would not.
func (p *Pretender) Truthfully(fn func()) {
	p.truthful.Store(true)
	defer p.truthful.Store(false)
	fn()
}

// Truthful reports whether the thread's lookups must go to the real file system at the moment.
func (p *Pretender) Truthful() bool { return p.truthful.Load() }

// Concerns reports whether names in a directory must get no timeout at the moment.
func (p *Pretender) Concerns(dir uint64) bool {
	s := p.scene.Load()
	return s.present.Dir == dir || s.absent.Dir == dir
}

// HasStandInAt reports whether the kernel still has one under a name.
func (p *Pretender) HasStandInAt(at Place) bool {
	s := p.arrival.Load()
	return s != nil && s.absent.Place == at && p.mount.Has(s.standIn)
}

// AwaitAttrs holds the request of another thread back while the kernel adopts pretended attributes (W4).
// It returns a number that changes each time that happens.
func (p *Pretender) AwaitAttrs() uint64 { return p.attrs.await() }

// ConfirmOutside answers another thread's LOOKUP in the outside directory. That thread has found the dentry
// of a directory just before moveIn moved it there, and any other answer would drop it or fail the walk.
func (p *Pretender) ConfirmOutside(name string, out *fuse.EntryOut) fuse.Status {
	at := Place{OutsideNode, name}
	if s := p.lent.Load(); s != nil && s.present.Place == at && p.mount.Show(at, s.node, true, out) {
		return fuse.OK
	}
	return KeepDentry
}

func (p *Pretender) standInAttr(node uint64) fuse.Attr {
	if node == OutsideNode || p.scene.Load().isDir {
		return fuse.Attr{Ino: node, Mode: unix.S_IFDIR | 0o700, Nlink: 1}
	}
	return fuse.Attr{Ino: node, Mode: unix.S_IFREG | 0o600, Nlink: 1}
}

func (p *Pretender) standInEntry(node uint64, out *fuse.EntryOut) fuse.Status {
	*out = fuse.EntryOut{NodeId: node, Attr: p.standInAttr(node)}
	return fuse.OK
}

// mayReplace reports whether the kernel has nothing under a name but what the replayer has judged. A call
// that changes a name has its directory locked, so no program can add a dentry after this check.
func (p *Pretender) mayReplace(at entry, s *scene) bool {
	switch node := nodeAt(p.mount, at.Place); {
	case node == 0 || at.Dir == OutsideNode || node == s.node:
		return true
	case node == at.node && (!at.unlessOpen || !p.mount.IsOpen(p.mount.Ino(node))):
		return true
	}
	s.refused.Store(true)
	return false
}

// Lookup implements fuse.RawFileSystem, as do the methods below.
func (p *Pretender) Lookup(_ <-chan struct{}, h *fuse.InHeader, name string, out *fuse.EntryOut) fuse.Status {
	s, at := p.scene.Load(), Place{h.NodeId, name}
	switch {
	case name == outsideName:
		return p.standInEntry(OutsideNode, out)
	case at == s.absent.Place && p.mayReplace(s.absent, s):
		s.sawAbsent.Store(true)
		p.mount.NoteDropped(at)
		return fuse.ENOENT
	case at != s.present.Place || !p.mayReplace(s.present, s):
		return KeepDentry
	}
	s.sawPresent.Store(true)
	if !p.mount.Show(at, s.node, s.isDir, out) {
		p.mount.NoteDropped(at)
		return p.standInEntry(s.standIn, out)
	}
	s.keepLink(&out.Attr)
	return fuse.OK
}

// keepLink gives a file that was deleted since the link that it had at this event. Without one, its watches
// would end here (W5).
func (s *scene) keepLink(a *fuse.Attr) {
	if s.lastLink || s.watched && a.Nlink == 0 {
		a.Nlink = 1
	}
}

func (p *Pretender) GetAttr(_ <-chan struct{}, in *fuse.GetAttrIn, out *fuse.AttrOut) fuse.Status {
	if IsStandIn(in.NodeId) {
		out.Attr = p.standInAttr(in.NodeId)
		return fuse.OK
	}
	status := p.mount.Attr(in.NodeId, out)
	if s := p.scene.Load(); in.NodeId == s.node {
		s.keepLink(&out.Attr)
	}
	return status
}

func (p *Pretender) GetXAttr(_ <-chan struct{}, h *fuse.InHeader, name string, dest []byte) (uint32, fuse.Status) {
	if IsStandIn(h.NodeId) {
		return 0, fuse.ENODATA
	}
	return p.mount.ACL(h.NodeId, name, dest)
}

func (p *Pretender) Mknod(_ <-chan struct{}, _ *fuse.MknodIn, _ string, out *fuse.EntryOut) fuse.Status {
	return p.standInEntry(p.scene.Load().standIn, out)
}

func (p *Pretender) Mkdir(_ <-chan struct{}, _ *fuse.MkdirIn, _ string, out *fuse.EntryOut) fuse.Status {
	return p.standInEntry(p.scene.Load().standIn, out)
}

// staged refuses a call that has taken a name from the kernel's cache. The kernel would apply it to a
// live inode (W3).
func (p *Pretender) staged() fuse.Status {
	if s := p.scene.Load(); !s.sawPresent.Load() || s.absent.Dir != 0 && !s.sawAbsent.Load() {
		return fuse.EAGAIN
	}
	return fuse.OK
}

func (p *Pretender) Unlink(<-chan struct{}, *fuse.InHeader, string) fuse.Status { return p.staged() }
func (p *Pretender) Rmdir(<-chan struct{}, *fuse.InHeader, string) fuse.Status  { return p.staged() }

func (p *Pretender) Rename(<-chan struct{}, *fuse.RenameIn, string, string) fuse.Status {
	return p.staged()
}

func (*Pretender) RemoveXAttr(<-chan struct{}, *fuse.InHeader, string) fuse.Status { return fuse.OK }
func (*Pretender) Flush(<-chan struct{}, *fuse.FlushIn) fuse.Status                { return fuse.OK }

// Open gives the handle 0, whose RELEASE is ignored.
func (*Pretender) Open(_ <-chan struct{}, _ *fuse.OpenIn, out *fuse.OpenOut) fuse.Status {
	out.OpenFlags = fuse.FOPEN_DIRECT_IO | fuse.FOPEN_KEEP_CACHE | fuse.FOPEN_NOFLUSH
	return fuse.OK
}

// SetAttr answers with the attributes that the kernel has. It adopts them whatever has happened since, and
// would cut the pages of a file that has grown (W4). So earlier replies are voided, and later requests wait.
func (p *Pretender) SetAttr(_ <-chan struct{}, in *fuse.SetAttrIn, out *fuse.AttrOut) fuse.Status {
	if !IsStandIn(in.NodeId) {
		p.attrs.shut()
		p.mount.ExpireAttrs(in.NodeId)
	}
	x, err := pathfd.CachedStat(int(p.scene.Load().file.Load()))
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
