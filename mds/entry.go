package mds

import (
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/update"
)

type entry = update.Entry

// tables is the head of a segment.
func (r *Rank) tables() *record.Tables {
	t := &record.Tables{InoEnd: r.inos.Reserved(), InoMax: r.inos.Limit(), Parts: r.openParts()}
	t.Sessions = r.sessions.Records()
	for _, in := range r.nest.owing {
		t.Owing = append(t.Owing, in.Ino())
	}
	t.Owing = slices.Concat(t.Owing, r.nest.seek, r.nest.held, r.nest.told)
	for _, m := range r.subtrees.Sorted() {
		t.Moves = append(t.Moves, m.Subtree)
	}
	return t
}
