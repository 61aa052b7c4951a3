package store

import (
	"errors"
	"fmt"
	"strings"
	"syscall"

	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/internal/base/perm"
)

// Query asks for one page of a listing.
type Query struct {
	Prefix, Delimiter string
	After             string // a key or common prefix, which is left out
	Max               int
	Began             Moment // of the previous page, if there is one
}

// Moment is when a listing began. Other stores than the one that it names know only that it is past.
type Moment struct {
	Store string
	Clock uint64
}

// Page is a part of a listing. The pages have every key that exists from the first to the last.
type Page struct {
	Objects   []Object
	Prefixes  []string
	Truncated bool
	Last      string // the After of the next page
	Began     Moment
}

// UnlistableError names a directory whose keys a listing would have had to leave out.
type UnlistableError struct{ Prefix string }

func (e *UnlistableError) Error() string { return fmt.Sprintf("no permission to list %q", e.Prefix) }

// row is a common prefix, or a key that may yet turn out to have no object.
type row struct {
	key    string
	dir    *vfs.Node // of the key, or the key's own if name is empty; nil for a common prefix
	name   string
	object *Object
}

// errEnough ends a walk.
var errEnough = errors.New("the page is complete")

// lister walks a tree in the order of its keys.
type lister struct {
	Query
	b       *Bucket
	from    string // no key before this is wanted any more
	since   uint64 // Began, on the clock of this store
	rows    []row
	pending []row // not yet described
}

// List returns a page. It reads the directories that the page's keys are in, unless they are cached,
// and describes only those keys.
func (b *Bucket) List(q Query) (Page, error) {
	if q.Began.Store == "" {
		q.Began = Moment{b.store.id, b.store.dirs.clock.Add(1)}
	}
	l := &lister{Query: q, b: b, from: q.Prefix, since: b.store.clockAt(q.Began)}
	if q.After != "" {
		l.from = max(l.from, q.After+"\x00")
	}
	err := l.run()
	if err == nil {
		err = l.describePending()
	}
	if err != nil && !errors.Is(err, errEnough) {
		return Page{}, err
	}
	page := Page{Began: q.Began, Truncated: len(l.rows) > q.Max}
	for _, r := range l.rows[:min(len(l.rows), q.Max)] {
		page.Last = r.key
		if r.dir == nil {
			page.Prefixes = append(page.Prefixes, r.key)
		} else {
			page.Objects = append(page.Objects, *r.object)
		}
	}
	return page, nil
}

func (l *lister) run() error {
	base := l.Prefix[:strings.LastIndexByte(l.Prefix, '/')+1]
	if l.Max <= 0 {
		return nil
	}
	if base == "" {
		return l.walk(l.b.c.Root(), "")
	}
	return retry(func() error {
		dir, err := l.b.resolve(base)
		switch {
		case errors.Is(err, ErrNoKey), errors.Is(err, ErrKeyTooLong):
			return nil
		case err != nil:
			return err
		}
		return l.walk(dir, base)
	})
}

// walk visits dir, whose keys begin with base. It can be repeated after an error.
func (l *lister) walk(dir *vfs.Node, base string) error {
	if len(base) > maxKeyBytes {
		return ErrKeyTooLong
	}
	if base != "" && base >= l.from {
		if err := l.add(row{key: base, dir: dir}); err != nil {
			return err
		}
	}
	if err := l.b.c.May(dir.Ino, perm.Read|vfs.Search); errors.Is(err, syscall.EACCES) {
		return &UnlistableError{base}
	} else if err != nil {
		return err
	}
	if err := l.b.stillWanted(); err != nil {
		return err
	}
	var names *window
	for {
		start, inside := startIn(base, l.from)
		if !inside {
			return nil
		}
		name, known := names.seek(start)
		if !known {
			var err error
			hidden := func(name string) { l.b.store.noteStray(dir.Ino, name) }
			if names, err = l.b.store.dirs.window(l.b.c, dir.Ino, start, l.since, hidden); err != nil {
				return raced(err)
			}
			continue
		}
		if name == "" || !strings.HasPrefix(base+name, l.Prefix) {
			return nil
		}
		if err := l.visit(dir, base, name); err != nil {
			return err
		}
	}
}

// startIn returns the first name that matters in the directory base. It reports false if all its keys
// are before from.
func startIn(base, from string) (start string, inside bool) {
	rest, within := strings.CutPrefix(from, base)
	if !within {
		return "", from < base
	}
	if slash := strings.IndexByte(rest, '/'); slash >= 0 {
		return rest[:slash+1], true
	}
	return rest, true
}

// visit deals with one name, and moves l.from behind it.
func (l *lister) visit(dir *vfs.Node, base, name string) error {
	keyText := base + name
	if l.b.c.Hides(vfs.Place{Dir: dir, Name: strings.TrimSuffix(name, "/")}) {
		l.from = max(l.from, keyText+"\x00")
		if strings.HasSuffix(name, "/") {
			return l.skip(keyText)
		}
		return nil
	}
	if i := strings.Index(keyText[len(l.Prefix):], l.Delimiter); l.Delimiter != "" && i >= 0 {
		common := keyText[:len(l.Prefix)+i+len(l.Delimiter)]
		if common > l.After {
			if err := l.add(row{key: common}); err != nil {
				return err
			}
		}
		return l.skip(common)
	}
	subdir, isDir := strings.CutSuffix(name, "/")
	if !isDir {
		return l.add(row{key: keyText, dir: dir, name: name})
	}
	err := retry(func() error {
		n, err := l.b.c.Lookup(vfs.Place{Dir: dir, Name: subdir})
		if n == nil || !n.IsDir() {
			return err
		}
		return l.walk(n, keyText)
	})
	if err != nil {
		return err
	}
	return l.skip(keyText)
}

// skip moves l.from behind all keys that begin with prefix.
func (l *lister) skip(prefix string) error {
	next := []byte(prefix)
	for len(next) > 0 && next[len(next)-1] == 0xff {
		next = next[:len(next)-1]
	}
	if len(next) == 0 {
		if err := l.describePending(); err != nil {
			return err
		}
		return errEnough
	}
	next[len(next)-1]++
	l.from = max(l.from, string(next))
	return nil
}

func (l *lister) add(r row) error {
	l.pending = append(l.pending, r)
	l.from = max(l.from, r.key+"\x00")
	if len(l.rows)+len(l.pending) <= l.Max {
		return nil
	}
	if err := l.describePending(); err != nil || len(l.rows) <= l.Max {
		return err
	}
	return errEnough
}

func (l *lister) describePending() error {
	if err := inParallel(len(l.pending), func(i int) error { return l.b.describeRow(&l.pending[i]) }); err != nil {
		return err
	}
	for _, r := range l.pending {
		if r.dir == nil || r.object != nil {
			l.rows = append(l.rows, r)
		}
	}
	l.pending = l.pending[:0]
	return nil
}

func (b *Bucket) describeRow(r *row) error {
	if r.dir == nil {
		return nil
	}
	return b.attempt(func(b *Bucket) error {
		at := vfs.Place{Dir: r.dir, Name: r.name}
		n, err := b.c.Existing(at)
		if errors.Is(err, syscall.ESTALE) || errors.Is(err, syscall.ENOENT) { // the name or its directory is gone
			return nil
		}
		if err == nil && n.IsLink() {
			if n, err = b.c.ResolveAt(at); leadsNowhere(err) || errors.Is(err, syscall.EACCES) {
				return nil
			}
		}
		if err != nil {
			return err
		}
		o, err := b.describe(r.key, n)
		switch {
		case errors.Is(err, ErrNoKey), r.name == "" && errors.Is(err, syscall.ESTALE):
			return nil
		case err == nil:
			r.object = &o
		}
		return err
	})
}
