package snapview

import (
	"errors"
	"slices"
	"syscall"

	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/wire"
)

// A file handle, or a descriptor that has outlived a takeover, names an inode by its number alone.
// Snapshots have no index. But rank 0 can tell the snapshot and the live inode from the number, and
// the inode is either still at its live path, or in a directory that has changed since.

func (v *View) find(o *op.Op, dir wire.Ino) (release func(), err error) {
	caller := o.Caller
	o.Unlocked(func() { release, err = v.Find(&caller, dir) })
	return release, err
}

// seek returns the node of a number. It stays until the kernel next forgets that.
func (v *View) seek(o *op.Op, number wire.Ino) (*node, error) {
	m, err := v.Ask(o, wire.OpSnapList, wire.SnapRequest{Dir: v.Inodes.Root.Ino, Other: wire.SnapLatest, Seek: number})
	if err != nil {
		return nil, err
	}
	var searches []search
	for _, match := range m.Matches {
		searches = append(searches, search{View: v, SnapMatch: match})
	}
	if len(searches) > 0 { // as for a file whose oldest link lies outside the snapshot
		searches = append(searches, search{View: v, SnapMatch: m.Matches[0], everywhere: true})
	}
	for _, s := range searches {
		n, err := s.run(o)
		switch {
		case err != nil && !isAbsence(err):
			return nil, err
		case n != nil && n.id == number && v.isBelowTop(n):
			return n, nil
		case n != nil:
			v.Count(n.id, 0, 1)
			return nil, syscall.ESTALE
		}
	}
	return nil, syscall.ESTALE
}

func isAbsence(err error) bool {
	return errors.Is(err, syscall.ENOENT) || errors.Is(err, syscall.ESTALE) || errors.Is(err, syscall.EACCES)
}

func (v *View) isBelowTop(n *node) bool {
	for ; v.Top.Ino != 0 && n.id != v.Top.Ino; n = n.up {
		if n.up == nil {
			return n.parent == v.Top.Ino
		}
	}
	return true
}

// search looks for an inode in one snapshot.
type search struct {
	*View
	wire.SnapMatch
	everywhere bool // not only along its live path and the changes
}

// run returns the node with one more reference, or nil.
func (s *search) run(o *op.Op) (*node, error) {
	if s.Top.Live == 0 { // else isBelowTop decides, and the key may reach no live directory
		release, err := s.find(o, s.Root)
		if err != nil {
			return nil, err
		}
		defer o.Unlocked(release)
	}
	root, err := s.rootByID(o, wire.SnapRef{Root: s.Root, ID: s.ID})
	if err != nil {
		return nil, err
	}
	return s.visit(o, root)
}

// visit takes over the caller's reference to n.
func (s *search) visit(o *op.Op, n *node) (*node, error) {
	if n.stat().Ino == s.Ino {
		return n, nil
	}
	defer s.Count(n.id, 0, 1)
	entries, err := s.candidates(o, n)
	if errors.Is(err, syscall.EACCES) {
		return nil, nil
	}
	for i := 0; i < len(entries) && err == nil; i++ {
		var found *node
		e := entries[i]
		found, err = s.visit(o, s.add(n.snap, n, place{parent: n.id, name: e.Name}, &e))
		if found != nil {
			return found, nil
		}
	}
	return nil, err
}

// candidates returns the entry of the inode, or else the subdirectories to search, the likeliest first.
func (s *search) candidates(o *op.Op, dir *node) ([]wire.SnapEntry, error) {
	d, err := s.dirOf(o, dir)
	if err != nil {
		return nil, err
	}
	var exact, hinted, others []wire.SnapEntry
	err = s.readAll(o, dir.snap, d.all(), wire.SnapRequest{}, func(_ *dirfrag, m *wire.SnapReply) error {
		for _, e := range m.Entries {
			switch {
			case e.Stat.Ino == s.Ino:
				exact = []wire.SnapEntry{e}
			case e.Stat.Attr.Mode&syscall.S_IFMT != syscall.S_IFDIR:
			case slices.Contains(s.Hints, wire.NameCookie(e.Name)):
				hinted = append(hinted, e)
			default:
				others = append(others, e)
			}
		}
		return nil
	})
	if err != nil || exact != nil {
		return exact, err
	}
	if !s.everywhere && len(others) > 0 {
		changed := map[string]bool{}
		err = s.changedNames(o, dir, wire.SnapLatest, func(name string) error {
			changed[name] = true
			return nil
		})
		others = slices.DeleteFunc(others, func(e wire.SnapEntry) bool { return !changed[e.Name] })
	}
	return append(hinted, others...), err
}
