// Package mover is a rank's part in moving a file's data to another pool (docs/internals/data.md).
//
// A client copies the objects. The rank decides whether the copy counts (steps.go), and removes the one
// that does not (settle.go). All that must last is the file's record.Move, which goes along with the inode
// through renames, exports and failovers. The Mover only knows which cached files have one.
package mover

import (
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/issuer"
	"github.com/capstan-fs/capstan/mds/internal/layout"
	"github.com/capstan-fs/capstan/mds/internal/namespace"
	"github.com/capstan-fs/capstan/mds/internal/purge"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/wire"
)

// reviewNs is the interval at which the files are looked at, while there are any.
const reviewNs = 250e6

// Deps are the components that a Mover uses.
type Deps struct {
	*namespace.Tree
	Strays   *namespace.Strays
	Sessions *sessions.Table
	Caps     *issuer.Caps
	Layouts  *layout.Policy
	// Data removes objects so that no quota is charged for what snapshots keep of them.
	Data    purge.IO
	Barrier func() wire.Epoch
	// Fence asks the monitors to blocklist an instance. Fenced follows.
	Fence func(instance wire.Instance, why string)
}

// Counts describe the moves of a rank.
type Counts struct {
	Moving         int    // files that may have objects in two pools
	Moved, GivenUp uint64 // since the rank started
}

// Mover is the handler of wire.OpPoolMove.
type Mover struct {
	Deps
	files  map[wire.Ino]*file     // at most one for each job of a command that runs, or has crashed
	fences map[wire.Instance]bool // that were asked for; true once they hold
	review timer.Timer
	counts Counts
}

// file is the progress of one whose record has a Move.
type file struct {
	working bool // it is pinned
	retryAt int64
	// inherited says that the Move was read, and so may be older than the objects.
	inherited bool
	waiters   []func()
}

// New returns a Mover that knows no file.
func New(d Deps) *Mover {
	return &Mover{Deps: d, files: map[wire.Ino]*file{}, fences: map[wire.Instance]bool{}}
}

// Counts returns the present ones.
func (m *Mover) Counts() Counts {
	c := m.counts
	c.Moving = len(m.files)
	return c
}

// Watch takes a file that has got a Move.
func (m *Mover) Watch(in *cache.Inode) {
	if m.files[in.Ino()] == nil {
		m.files[in.Ino()] = &file{}
		m.Env.Timers.Advance(&m.review, m.Env.Now+reviewNs)
	}
}

// Found takes any inode that was read, replayed or imported.
func (m *Mover) Found(in *cache.Inode) {
	if in.Rec.Moving() && m.files[in.Ino()] == nil {
		m.Watch(in)
		m.files[in.Ino()].inherited = true
	}
}

// Files lists them for a segment head, so that a successor reads them.
func (m *Mover) Files() []wire.Ino { return slices.Sorted(maps.Keys(m.files)) }

// Fenced reports that an instance is blocklisted, and that the barrier has been raised.
func (m *Mover) Fenced(instance wire.Instance) {
	if _, asked := m.fences[instance]; asked {
		m.fences[instance] = true
	}
}

// Run looks at all files, if that is due.
func (m *Mover) Run() {
	if !m.review.Due(m.Env.Now) {
		return
	}
	m.Env.Timers.Stop(&m.review)
	if m.Env.Active() {
		m.Env.Work(len(m.files))
		for _, ino := range m.Files() {
			m.look(ino)
		}
	}
	if len(m.files) > 0 {
		m.Env.Timers.Set(&m.review, m.Env.Now+reviewNs)
	} else {
		clear(m.fences)
	}
}

func (m *Mover) look(ino wire.Ino) {
	switch in := m.Cache.Inode(ino); {
	case m.files[ino] == nil || m.files[ino].working:
	case in == nil || in.IsStub():
		m.forget(ino)
		m.Locate(ino, func(subtree.Place) {}) // if it was only trimmed, Found follows
	case !in.Rec.Moving():
		m.forget(ino)
	default:
		m.settle(in)
	}
}

func (m *Mover) forget(ino wire.Ino) {
	waiters := m.files[ino].waiters
	delete(m.files, ino)
	m.Env.Damage.Clear(damageKey(ino))
	for _, wake := range waiters {
		wake()
	}
}

// submit journals a file without raising its change counter or reporting an edit (PM5).
func (m *Mover) submit(in *cache.Inode) {
	e := m.Updates.Begin()
	e.AddDentry(in.Primary())
	m.Updates.Submit(e)
}
