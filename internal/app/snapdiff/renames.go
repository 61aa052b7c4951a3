package snapdiff

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"
)

// addUnmatched keeps a name that may be one end of a rename, or reports it if memory is short. It ignores nil.
func (d *diff) addUnmatched(s *side, it *item) error {
	if it == nil || d.hold(s, it) {
		return nil
	}
	if err := d.report(d.unexplained(s, it)); err != nil || !it.isDir() {
		return err
	}
	return d.list(s, it)
}

func (d *diff) hold(s *side, it *item) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.unmatchedBytes >= d.memory {
		return false
	}
	d.unmatchedBytes += itemBytes + len(it.path)
	s.unmatched[it.st.Ino] = append(s.unmatched[it.st.Ino], it)
	if it.isDir() {
		s.unlisted = append(s.unlisted, it)
	}
	return true
}

// list adds the entries of a directory, once.
func (d *diff) list(s *side, dir *item) error {
	if dir.listed || !d.enters(dir) {
		return nil
	}
	dir.listed = true
	return d.eachChild(s, dir, func(it *item) error { return d.addUnmatched(s, it) })
}

func (d *diff) eachChild(s *side, dir *item, f func(*item) error) error {
	return s.List(dir.path, func(names []string) error {
		return d.each(names, func(name string) error {
			it, err := s.child(dir, name)
			if it == nil && err == nil && s.id == "" { // it has just left the live tree
				return nil
			}
			if it == nil || err != nil {
				return cmp.Or(err, fmt.Errorf("%q is listed in %q, and is missing", name, dir.path))
			}
			return f(it)
		})
	})
}

func (d *diff) expand(s *side) (work []func() error) {
	for _, dir := range s.unlisted {
		if !dir.matched {
			work = append(work, func() error { return d.list(s, dir) })
		}
	}
	s.unlisted = nil
	return work
}

// match pairs the names of directories, or of other inodes, that both sides have somewhere.
func (d *diff) match(dirs bool) (work []func() error) {
	for ino, olds := range d.old.unmatched {
		news := d.new.unmatched[ino]
		if len(news) == 0 || olds[0].isDir() != dirs {
			continue
		}
		byPath := func(a, b *item) int { return strings.Compare(a.path, b.path) }
		slices.SortFunc(olds, byPath)
		slices.SortFunc(news, byPath)
		pairUp(olds, news, func(a, b *item) {
			work = append(work, func() error { return d.compare(a, b, true) })
		})
	}
	return work
}

// pairUp matches the names of one inode: first those in the same place, and then the rest in order.
func pairUp(olds, news []*item, found func(a, b *item)) {
	type place struct {
		parent uint64
		name   string
	}
	pair := func(a, b *item) {
		if b != nil && !a.matched && !b.matched {
			a.matched, b.matched = true, true
			found(a, b)
		}
	}
	places := map[place]*item{}
	for _, b := range news {
		places[place{b.parent, path.Base(b.path)}] = b
	}
	for _, a := range olds {
		pair(a, places[place{a.parent, path.Base(a.path)}])
	}
	for _, a := range olds {
		for ; !a.matched && len(news) > 0; news = news[1:] {
			pair(a, news[0])
		}
	}
}

func (d *diff) unexplained(s *side, it *item) Change {
	if s == d.old {
		return Change{Kind: Removed, Path: it.path, OldPath: it.path, Dir: it.isDir(), Old: &it.st}
	}
	return Change{Kind: Added, Path: it.path, Dir: it.isDir(), New: &it.st}
}

func (d *diff) reportUnmatched() error {
	for _, s := range [...]*side{d.old, d.new} {
		for _, items := range s.unmatched {
			for _, it := range items {
				if it.matched {
					continue
				}
				if err := d.report(d.unexplained(s, it)); err != nil {
					return err
				}
			}
		}
	}
	return nil
}
