package mds

import (
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/update"
)

type entry = update.Entry

// tables is the head of a segment.
func (r *Rank) tables() *record.Tables {
	t := &record.Tables{InoEnd: r.inos.Reserved(), InoMax: r.inos.Limit(), Parts: r.openParts()}
	t.Sessions = r.sessions.Records()
	t.Owing = r.stats.Pending()
	for _, m := range r.subtrees.Sorted() {
		t.Moves = append(t.Moves, m.Subtree)
	}
	return t
}
