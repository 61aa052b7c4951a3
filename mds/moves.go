package mds

import (
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
)

const (
	whyArriving = "the directory is on its way from another rank"
	whyLeaving  = "the directory is on its way to another rank"

	whyBounds = "directories below are at other ranks, which have not said yet that they know it"

	whyNotActive = "the other rank is failing over"
	whyAskedBack = "another rank is asked for the directory"
)

// undecided parks q until it is known whose directory m is.
func (r *Rank) undecided(q *request, m *subtree.Row) errno {
	m.Wait(r.waker(q))
	return r.parkFree(q, whyArriving)
}

// moveOf is the line of the directory that dn, a far name, leads to, decided; q waits until it is.
func (r *Rank) moveOf(q *request, dn *cache.Dentry) (*subtree.Row, errno) {
	m := r.subtrees.Get(dn.Ino())
	switch {
	case m == nil:
		r.logf(LogError, "%v leads to a directory of another rank, and nobody knows of which", dn)
		return nil, eIO
	case m.State == record.Importing || r.subtrees.Apart(m):
		return nil, r.undecided(q, m)
	}
	return m, ok
}
