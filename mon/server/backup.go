package server

import (
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/capstan-fs/capstan/mon"
)

// StateForBackup returns the newest state that this monitor knows, and an index by which to compare it
// with that of others.
//
// A monitor that has had no quorum since its start has applied only its snapshot, and cannot tell how much
// of its log is committed. The backup gets all of it, for the keys and servers. Its maps keep the epochs of
// the snapshot, so that a restore prefers any newer copy of an OSD to changes that may never have counted.
func (d *Daemon) StateForBackup() (index uint64, _ mon.State, _ error) {
	r := d.raft.Load()
	if r == nil {
		return 0, d.State(), nil
	}
	index, applied := r.AppliedIndex(), d.State()
	if r.CommitIndex() != 0 {
		return index, applied, nil
	}
	replay := newFSM()
	replay.state = applied
	replay.changed = func() {}
	replay.fatal = func(error) {} // it stays in broken
	for next := index + 1; next <= r.LastIndex() && replay.broken == nil; next++ {
		var entry raft.Log
		if err := d.parts.store.GetLog(next, &entry); err != nil {
			return 0, applied, fmt.Errorf("read raft log entry %d: %w", next, err)
		}
		if entry.Type == raft.LogCommand {
			replay.Apply(&entry)
		}
	}
	if r.CommitIndex() != 0 { // a leader has appeared, so index and applied may not match
		return r.AppliedIndex(), d.State(), nil
	}
	s := replay.state
	if s.OSD.Epoch != 0 {
		s.OSD, s.FS = s.OSD.Clone(), s.FS.Clone()
		s.OSD.Epoch = max(applied.OSD.Epoch, 1)
		s.FS.Epoch = max(applied.FS.Epoch, 1)
	}
	return max(index, 1), s, replay.broken
}
