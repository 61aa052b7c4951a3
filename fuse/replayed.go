package fuse

import (
	"path"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/fuse/internal/replay"
	"github.com/capstan-fs/capstan/wire"
)

// replayedMount implements replay.Mount.
type replayedMount struct {
	fs    *fileSystem
	point *mountpoint
}

func placeFor(at replay.Place) place { return place{at.Dir, at.Name} }

func (m replayedMount) Top() uint64 { return m.fs.places.top }

func (m replayedMount) Ino(node uint64) wire.Ino { return m.fs.ino(node) }

func (m replayedMount) ShownIno(ino wire.Ino) uint64 { return m.fs.shownIno(ino) }

func (m replayedMount) Path(node uint64) string {
	var name string
	if links, _ := m.fs.aliases.of(node); len(links) > 0 {
		node, name = links[0].dir, links[0].name
	}
	names, known := m.fs.places.path(node)
	if !known {
		return name
	}
	return path.Join(m.point.dir, path.Join(names...), name)
}

func (m replayedMount) PathInMountTable(dir uint64) (string, bool) {
	names, known := m.fs.places.path(dir)
	top := "/"
	if m.fs.places.top == innerRootNode {
		top += innerRootName
	}
	return path.Join(top, path.Join(names...)), known
}

func (m replayedMount) FileAt(at replay.Place) uint64 { return m.fs.aliases.nodeAt(placeFor(at)) }

func (m replayedMount) DirAt(at replay.Place) uint64 {
	node, _ := m.fs.places.nodeAt(placeFor(at))
	return node
}

func (m replayedMount) KnowsAllNames(file wire.Ino) bool {
	_, all := m.fs.aliases.of(uint64(file))
	return all
}

func (m replayedMount) HasDir(ino wire.Ino) bool { return len(m.fs.places.nodes(ino)) > 0 }

func (m replayedMount) Alive(dir uint64) bool { return m.fs.places.alive(dir) }

func (m replayedMount) NoteDropped(at replay.Place) { m.fs.aliases.dropped(placeFor(at)) }

func (m replayedMount) NoteRemoved(dir uint64) { m.fs.places.removed(dir) }

func (m replayedMount) NoteFound(dir uint64) { m.fs.places.used(dir, uint32(unix.Gettid())) }

func (m replayedMount) Resolve(at replay.Place) (wire.Ino, error) {
	dir := m.fs.ino(at.Dir)
	return m.fs.c.InoOf(&client.Caller{Op: "inotify", Ino: dir}, dir, at.Name)
}

func (m replayedMount) IsOpen(ino wire.Ino) bool { return m.fs.c.IsOpen(ino) }

func (m replayedMount) Show(at replay.Place, node uint64, isDir bool, out *fuse.EntryOut) bool {
	e, unknown := m.fs.c.CachedEntry(m.fs.ino(node), isDir)
	if unknown != nil {
		return false
	}
	m.fs.fillEntry(out, &e)
	m.fs.aliases.lookedUp(placeFor(at), node, isDir)
	if isDir {
		out.NodeId, _ = m.fs.places.again(node)
	} else {
		m.fs.drops.guardEntry(placeFor(at), e.Ino, out)
	}
	return true
}

func (m replayedMount) Attr(node uint64, out *fuse.AttrOut) fuse.Status {
	return m.fs.own.getAttr(&ownWalk{}, node, out)
}

func (m replayedMount) ACL(node uint64, name string, dest []byte) (uint32, fuse.Status) {
	return m.fs.own.getACL(node, name, dest)
}

func (m replayedMount) OpenRoot() (fd int, readOnly bool, err error) {
	fd, err = m.point.open()
	return fd, err == nil && m.fs.mounted.refresh().readOnly, err
}

func (m replayedMount) notifier() *notifier { return &notifier{dev: m.fs.dev} }

func (m replayedMount) Has(node uint64) bool { return m.notifier().has(node) }

func (m replayedMount) DropName(at replay.Place) error { return m.fs.dev.dropName(placeFor(at)) }

func (m replayedMount) ExpireName(at replay.Place) {
	if m.fs.drops.expires {
		m.notifier().expire(at.Dir, at.Name)
	}
}

func (m replayedMount) ExpireAttrs(node uint64) { m.notifier().inode(node, -1) }
