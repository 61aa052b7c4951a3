package fuse

import (
	"encoding/binary"
	"errors"
	"slices"
	"sync"
	"syscall"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/wire"
)

var _ client.NameDropper = (*notifier)(nil)

// aliases records the names under which the kernel knows each file. A kernel without NOTIFY_PRUNE
// forgets a deleted file only when these are dropped, and the option inotify must know which names
// are in use. A nil *aliases records nothing.
type aliases struct {
	mu     sync.Mutex
	byName map[place]*aliasedFile
	byNode map[uint64]*aliasedFile
}

type aliasedFile struct {
	node     uint64
	lookups  uint64
	names    []place
	overflow bool // there were more than maxAliases
}

const maxAliases = 64

func newAliases(p protocol, o options) *aliases {
	if p.minor >= minorPrune && !o.inotify {
		return nil
	}
	return &aliases{byName: map[place]*aliasedFile{}, byNode: map[uint64]*aliasedFile{}}
}

// lookedUp records an entry that the kernel is about to get.
func (a *aliases) lookedUp(at place, node uint64, isDir bool) {
	if a == nil {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.unbind(at)
	if isDir {
		return
	}
	f := a.byNode[node]
	if f == nil {
		f = &aliasedFile{node: node}
		a.byNode[node] = f
	}
	f.lookups++
	a.bind(at, f)
}

func (a *aliases) bind(at place, f *aliasedFile) {
	switch {
	case f == nil:
	case len(f.names) == maxAliases:
		f.overflow = true
	default:
		f.names, a.byName[at] = append(f.names, at), f
	}
}

func (a *aliases) unbind(at place) *aliasedFile {
	f := a.byName[at]
	if f != nil {
		f.names = slices.DeleteFunc(f.names, func(p place) bool { return p == at })
		delete(a.byName, at)
	}
	return f
}

// renamed follows the dentries that the kernel moves itself.
func (a *aliases) renamed(from, to place, exchange bool) {
	if a == nil {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	moved, replaced := a.unbind(from), a.unbind(to)
	a.bind(to, moved)
	if exchange {
		a.bind(from, replaced)
	}
}

func (a *aliases) forget(node, lookups uint64) {
	if a == nil {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	f := a.byNode[node]
	if f == nil {
		return
	}
	if f.lookups -= min(lookups, f.lookups); f.lookups == 0 {
		for _, at := range f.names {
			delete(a.byName, at)
		}
		delete(a.byNode, node)
	}
}

// dropped records that the kernel is about to lose a name.
func (a *aliases) dropped(at place) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.unbind(at)
}

// nodeAt returns the file that the kernel has under a name, or 0.
func (a *aliases) nodeAt(at place) uint64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	if f := a.byName[at]; f != nil {
		return f.node
	}
	return 0
}

// of returns the names of a file and whether they are all.
func (a *aliases) of(node uint64) (names []place, all bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	f := a.byNode[node]
	if f == nil {
		return nil, true
	}
	return slices.Clone(f.names), !f.overflow
}

// Prunes implements client.NameDropper.
func (n *notifier) Prunes() bool { return n.dev.protocol.minor >= minorPrune }

// DropNames implements client.NameDropper.
func (n *notifier) DropNames(ino wire.Ino) bool {
	names, all := n.aliases.of(uint64(ino))
	for _, at := range names {
		all = n.dev.dropName(at) == nil && all
	}
	return all
}

// dropName removes a dentry and detaches what is mounted on it. It may block (F5).
func (d *device) dropName(at place) error {
	const head = 16 + 16
	b := make([]byte, head+len(at.name)+1)
	binary.NativeEndian.PutUint32(b[0:], uint32(len(b)))
	binary.NativeEndian.PutUint32(b[4:], 3) // FUSE_NOTIFY_INVAL_ENTRY; unique 0: a notification
	binary.NativeEndian.PutUint64(b[16:], at.dir)
	binary.NativeEndian.PutUint32(b[24:], uint32(len(at.name)))
	copy(b[head:], at.name)
	if err := d.notify(b); !errors.Is(err, syscall.ENOENT) { // ENOENT: dropped already
		return err
	}
	return nil
}
