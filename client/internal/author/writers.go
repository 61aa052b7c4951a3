package author

import (
	"slices"

	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/wire"
)

// Beyond these limits, the writer that has been idle for longest is forgotten. Authors are never merged: an
// author without a user or a session would stand for every program of the host.
const (
	maxWriters          = 4096
	maxWritersOfSession = 16
)

// Writers has the authors of a file's changes since it was last clean. The zero value is ready for use.
type Writers struct {
	list []writer // the latest is last
}

type writer struct {
	by    Author
	last  Order
	saved *mountstate.Writer
}

// WriterMirror is where a successor process finds the writers of a file. Table may be nil.
type WriterMirror struct {
	Table *mountstate.Table[mountstate.Writer]
	Ino   wire.Ino
}

// Note records a change. With clean, all earlier ones are durable.
func (w *Writers) Note(mirror WriterMirror, by Author, at Order, clean bool) {
	if n := len(w.list); n > 0 && w.list[n-1].by == by && (n == 1 || !clean) {
		w.list[n-1].last = at
		return
	}
	if clean {
		w.Clear(mirror)
	}
	if i := w.replacedBy(by); i >= 0 {
		defer mirror.Table.Remove(w.list[i].saved)
		w.list = slices.Delete(w.list, i, i+1)
	}
	saved := mirror.Table.Add(mountstate.Writer{Ino: mirror.Ino, By: mountstate.Program(by)})
	w.list = append(w.list, writer{by: by, last: at, saved: saved})
}

// replacedBy returns the place of the writer that makes room for an author, or -1.
func (w *Writers) replacedBy(by Author) int {
	oldest, ofSession := -1, 0
	for i, other := range slices.Backward(w.list) {
		if other.by == by {
			return i
		} else if other.by.UID == by.UID && other.by.Session == by.Session {
			oldest = i
			ofSession++
		}
	}
	switch {
	case ofSession >= maxWritersOfSession:
		return oldest
	case len(w.list) >= maxWriters:
		return 0
	}
	return -1
}

// Clear forgets all writers.
func (w *Writers) Clear(mirror WriterMirror) {
	for _, x := range w.list {
		mirror.Table.Remove(x.saved)
	}
	w.list = w.list[:0]
}

// Since lists the authors that have changed the file at or after a point.
func (w *Writers) Since(at Order) (authors []Author) {
	for _, x := range w.list {
		if x.last >= at {
			authors = append(authors, x.by)
		}
	}
	return authors
}
