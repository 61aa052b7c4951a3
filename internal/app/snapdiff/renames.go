package snapdiff

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// addUnmatched ignores nil.
func (d *diff) addUnmatched(s *side, it *item) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if it != nil {
		if s.unmatched[it.st.Ino] = append(s.unmatched[it.st.Ino], it); it.isDir() {
			s.unlisted = append(s.unlisted, it)
		}
	}
}

// list adds the entries of a directory, once.
func (d *diff) list(s *side, dir *item) error {
	if dir.listed {
		return nil
	}
	dir.listed = true
	return d.eachChild(s, dir, func(it *item) error {
		d.addUnmatched(s, it)
		return nil
	})
}

func (d *diff) eachChild(s *side, dir *item, f func(*item) error) error {
	names, err := s.List(dir.path)
	if err != nil {
		return err
	}
	return d.each(names, func(name string) error {
		it, err := s.child(dir, name)
		if it == nil || err != nil {
			return cmp.Or(err, fmt.Errorf("%q is listed in %q, and is missing", name, dir.path))
		}
		return f(it)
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
		if d.NoRenames || len(news) == 0 || olds[0].isDir() != dirs {
			continue
		}
		byPath := func(a, b *item) int { return strings.Compare(a.path, b.path) }
		slices.SortFunc(olds, byPath)
		slices.SortFunc(news, byPath)
		for _, moved := range [...]bool{false, true} {
			for _, a := range olds {
				if i := slices.IndexFunc(news, func(b *item) bool { return !b.matched && (moved || samePlace(a, b)) }); i >= 0 && !a.matched {
					a.matched, news[i].matched = true, true
					work = append(work, func() error { return d.compare(a, news[i], true) })
				}
			}
		}
	}
	return work
}

func (d *diff) reportUnmatched(oldRoot *item) error {
	sought := map[uint64]bool{}
	for ino, items := range d.new.unmatched {
		if it := items[0]; d.FindLinks && !it.isDir() && uint64(len(items)) < uint64(it.st.Nlink) && d.linked[ino] == "" {
			sought[ino] = true
		}
	}
	if len(sought) > 0 {
		if err := cmp.Or(d.findLinks(oldRoot, sought), d.group.Wait()); err != nil {
			return err
		}
	}
	for _, s := range [...]*side{d.old, d.new} {
		for ino, items := range s.unmatched {
			for _, it := range items {
				c := Change{Kind: Added, Path: it.path, Dir: it.isDir()}
				if s == d.old {
					c.Kind, c.OldPath = Removed, it.path
				} else if d.FindLinks && d.linked[ino] != "" {
					c.Kind, c.From, c.OldPath = Linked, d.linked[ino], d.linked[ino]
				}
				if !it.matched {
					d.changes = append(d.changes, c)
				}
			}
		}
	}
	return nil
}

func (d *diff) findLinks(dir *item, sought map[uint64]bool) error {
	return d.eachChild(d.old, dir, func(it *item) error {
		if it.isDir() {
			return d.findLinks(it, sought)
		}
		d.mu.Lock()
		defer d.mu.Unlock()
		if sought[it.st.Ino] {
			d.linked[it.st.Ino] = it.path
		}
		return nil
	})
}
