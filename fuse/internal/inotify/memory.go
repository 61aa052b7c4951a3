package inotify

import (
	"syscall"

	"github.com/capstan-fs/capstan/internal/base/changes"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/wire"
)

// maxNames limits a memory. Each takes about 350 bytes.
const maxNames = 1 << 19

// memory has what watchers have been told of each name. After a gap it yields what they have missed. The
// empty name stands for the watched inode, and is there only if all its entries are.
type memory struct {
	byInode map[wire.Ino]map[string]*mountstate.WatchedName
	count   int
	saved   *mountstate.Table[mountstate.WatchedName] // nil: the mount has no successors
}

func newMemory(saved *mountstate.Table[mountstate.WatchedName]) *memory {
	m := &memory{byInode: map[wire.Ino]map[string]*mountstate.WatchedName{}, saved: saved}
	if saved != nil {
		for _, r := range saved.All() {
			m.index(r)
		}
	}
	return m
}

func (m *memory) index(r *mountstate.WatchedName) {
	if m.byInode[r.Watched] == nil {
		m.byInode[r.Watched] = map[string]*mountstate.WatchedName{}
	}
	m.byInode[r.Watched][r.Name.String()] = r
	m.count++
}

// ensure returns nil if the name is new and finds no room.
func (m *memory) ensure(watched wire.Ino, name string) *mountstate.WatchedName {
	if r := m.byInode[watched][name]; r != nil {
		return r
	}
	if m.count >= maxNames {
		m.remove(watched, "")
		return nil
	}
	r := &mountstate.WatchedName{Watched: watched}
	r.Name.Set(name)
	if m.saved != nil {
		r = m.saved.Add(*r)
	}
	m.index(r)
	return r
}

func (m *memory) remove(watched wire.Ino, name string) {
	r := m.byInode[watched][name]
	if r == nil {
		return
	}
	delete(m.byInode[watched], name)
	m.count--
	if m.saved != nil {
		m.saved.Remove(r)
	}
}

func (m *memory) forget(watched wire.Ino) {
	m.remove(watched, "")
	for name := range m.byInode[watched] {
		m.remove(watched, name)
	}
	delete(m.byInode, watched)
}

// note follows the events of a change.
func (m *memory) note(watched wire.Ino, c wire.Change) {
	r := m.byInode[watched][c.Name]
	switch {
	case c.Kinds&wire.ChangeDeparts != 0:
		m.remove(watched, c.Name)
		return
	case c.Kinds&wire.ChangeArrives != 0 && c.Name != "":
		r = m.ensure(watched, c.Name)
	}
	if r != nil {
		r.Ino, r.Type = c.Ino, c.Type
		r.Fingerprint = c.Fingerprint
		r.Unclosed = c.Kinds&wire.ChangeClosed == 0 && (r.Unclosed || c.Kinds&(wire.ChangeCreated|wire.ChangeWritten) != 0)
	}
}

// adopt follows the events of a survey. It reports whether there was room for all of it.
func (m *memory) adopt(watched wire.Ino, survey []changes.Entry) bool {
	for i := len(survey) - 1; i >= 0; i-- { // the inode itself comes last
		e := &survey[i]
		if e.Name == "" && len(survey) >= maxNames {
			return false
		}
		r := m.ensure(watched, e.Name)
		if r == nil {
			return false
		}
		r.Ino, r.Type = e.Ino, e.Attr.Mode&syscall.S_IFMT
		r.Fingerprint = e.Attr.Fingerprint()
		r.Unclosed = e.Writing
	}
	return true
}

// missed compares a survey with the memory. Where that has nothing, what has changed after since is new.
func (m *memory) missed(watched wire.Ino, survey []changes.Entry, since wire.Time) (list []wire.Change) {
	known := m.byInode[watched]
	present := make(map[string]bool, len(survey))
	for _, e := range survey {
		present[e.Name] = true
	}
	for name, r := range known {
		if !present[name] && len(survey) < maxNames {
			list = append(list, wire.Change{Kinds: wire.ChangeRemoved, Name: name, Type: r.Type}) // its inode may live on
		}
	}
	for _, e := range survey {
		c := wire.Change{Name: e.Name, Ino: e.Ino, Type: e.Attr.Mode & syscall.S_IFMT, Fingerprint: e.Attr.Fingerprint()}
		if r := known[e.Name]; r != nil || known[""] != nil {
			c.Kinds = kindsByMemory(r, c)
		} else {
			c.Kinds = kindsByTime(e, since, since.Before(survey[0].Attr.Mtime))
		}
		if c.Type != syscall.S_IFREG {
			c.Kinds &^= contents
		} else if e.Writing {
			c.Kinds &^= wire.ChangeClosed
		}
		if c.Kinds != 0 {
			list = append(list, c)
		}
	}
	return list
}

const contents = wire.ChangeWritten | wire.ChangeClosed

func kindsByMemory(r *mountstate.WatchedName, now wire.Change) wire.ChangeKinds {
	switch {
	case r == nil:
		return wire.ChangeCreated | contents
	case r.Ino != now.Ino:
		return wire.ChangeMovedTo | contents
	case r.Fingerprint != now.Fingerprint:
		return wire.ChangeAttrs | contents
	case r.Unclosed:
		return wire.ChangeClosed
	}
	return 0
}

func kindsByTime(e changes.Entry, since wire.Time, namesChanged bool) wire.ChangeKinds {
	switch {
	case !since.Before(e.Attr.Ctime):
		return 0
	case e.ChangedHere && (e.MadeHere || !since.Before(e.Attr.Btime) || e.Name == ""):
		return 0 // the kernel has reported that, or it has preceded the watch (IN5)
	case e.Name != "" && since.Before(e.Attr.Btime):
		return wire.ChangeCreated | contents
	case e.Name != "" && namesChanged && !since.Before(e.Attr.Mtime):
		return wire.ChangeMovedTo | wire.ChangeAttrs
	}
	return wire.ChangeAttrs | contents
}
