package mds

import (
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// Who owns what. A rank serves what it owns and nothing else: a request that names something of
// another rank is answered with a redirect, and one that would need two ranks with EXDEV.
//
// Whose an inode is follows from where it is at home: it belongs to the rank that has the nearest
// directory above it that was handed over, or to rank 0, which has the root (locate in index.go). What
// was never flushed has no line in the index, and was never handed over with a directory either: it
// is still with the rank that gave its number out, which the FSMap tells by the number's range.

// Subtree is a part of the tree that a rank owns, from a directory down to the next ones of others.
// Path is where the directory is.
type Subtree struct {
	Ino  string  `json:"ino"`
	Path string  `json:"path"`
	From string  `json:"from,omitempty"` // only names whose hash begins with it or more, up to the next part (internal/dirfrag)
	Load float64 `json:"load"`           // part of a processor's time that it takes; of SubtreeLoads only
}

// Subtrees lists what the rank owns of the tree.
func (r *Rank) Subtrees() []Subtree {
	list := []Subtree{}
	if r.cfg.Rank == 0 && r.root != nil {
		list = append(list, Subtree{Ino: wire.RootIno.String(), Path: "/"})
	}
	for _, m := range r.subtrees.Sorted() {
		if m.State == record.Imported || m.State == record.Importing && !m.Named {
			s := Subtree{Ino: m.Ino.String(), Path: r.replicas.Ancestors.RowPath(m)}
			if _, part := cache.FragNumber(m.Name); part {
				s.From = m.Name[1:]
			}
			list = append(list, s)
		}
	}
	return list
}
