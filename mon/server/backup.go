package server

import (
	"fmt"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/wire"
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
		s.OSD = backdateOSDMap(s.OSD, max(applied.OSD.Epoch, 1))
		s.FS = backdateFSMap(s.FS, max(applied.FS.Epoch, 1))
	}
	return max(index, 1), s, replay.broken
}

// backdateOSDMap returns m with an earlier epoch. A map that mentions a later epoch than its own cannot be decoded.
func backdateOSDMap(m *clustermap.OSDMap, epoch wire.Epoch) *clustermap.OSDMap {
	m = m.Clone()
	m.Epoch = epoch
	m.FenceFloor = min(m.FenceFloor, epoch)
	for id, o := range m.OSDs {
		o.BootEpoch = min(o.BootEpoch, epoch)
		m.OSDs[id] = o
	}
	for instance, entry := range m.Blocklist {
		entry.Since = min(entry.Since, epoch)
		m.Blocklist[instance] = entry
	}
	m.Eras = slices.DeleteFunc(slices.Clone(m.Eras), func(era clustermap.Era) bool { return era.First > epoch })
	m.Losses = slices.Clone(m.Losses)
	for i := range m.Losses {
		m.Losses[i].Epoch = min(m.Losses[i].Epoch, epoch)
	}
	return m
}

func backdateFSMap(m *clustermap.FSMap, epoch wire.Epoch) *clustermap.FSMap {
	m = m.Clone()
	m.Epoch = epoch
	for rank, info := range m.Ranks {
		info.Assigned = min(info.Assigned, epoch)
		m.Ranks[rank] = info
	}
	return m
}
