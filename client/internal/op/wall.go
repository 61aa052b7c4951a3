package op

import (
	"time"

	"github.com/capstan-fs/capstan/wire"
)

// maxLag is by how much this host's clock may be behind the cluster's and still give files their times.
const maxLag = time.Minute

// NoteRankTime takes a reading of rank 0's clock, which counts only if most monitors agree with it.
func (e *Env) NoteRankTime(reading time.Time, agreed bool) {
	if agreed {
		e.clusterTime.Set(reading, e.Now())
	} else {
		e.clusterTime.Clear()
	}
}

// Wall returns the time for a change of a file. A slow clock would make new files look old, and a purge
// delete them. A fast one stays, since programs on this host would take its files for outdated otherwise.
func (e *Env) Wall() wire.Time {
	own := time.Now()
	if agreed, known := e.clusterTime.At(e.Now()); known && agreed.Sub(own) > maxLag {
		return wire.TimeOf(agreed)
	}
	return wire.TimeOf(own)
}
