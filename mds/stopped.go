package mds

import (
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// answerForStopped takes for answered what a rank that has stopped will not answer. It had done so before it stopped, and
// this one, or its life before, did not hear of it.
func (r *Rank) answerForStopped() {
	if !r.log.Writable() || r.env.State < stateReconnect && !r.txns.Resolving() {
		return // it is not known yet what has no answer
	}
	r.txns.RanksStopped()
	if r.env.State != stateActive {
		return
	}
	for _, m := range r.subtrees.Sorted() {
		switch {
		case !r.env.Stopped(m.Rank):
		case m.State == record.Exported:
			r.onImportEnded(m.Rank, &wire.ImportEnded{Ino: m.Ino, Attempt: m.Attempt})
		case m.State == record.Importing: // what it had given it would have waited for
			r.onExportEnd(m.Rank, &wire.ExportEnd{Ino: m.Ino, Attempt: m.Attempt})
		}
	}
	r.stats.RanksStopped()
}
