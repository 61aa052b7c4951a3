package snapadmin

import (
	"fmt"

	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/snaptable"
	"github.com/capstan-fs/capstan/wire"
)

// callerOf returns who makes a request.
func callerOf(q *request.Request) wire.SnapTerms {
	caller := wire.SnapTerms{UID: q.UID}
	if q.Session.Policy.HasPath() {
		caller.Key = q.Session.Key.Name
	}
	return caller
}

// mayProtect reports whether a caller decides on the protection of what has some terms. Root of a key
// with a path does so only for what was taken with that key.
func mayProtect(caller, of wire.SnapTerms) bool {
	return caller.IsRoot() || caller.UID == 0 && caller.Key == of.Key
}

func mayDelete(caller, of wire.SnapTerms) bool { return !of.Protected || mayProtect(caller, of) }

// withinShare reports whether a holder who has own of all the used entries may take one more. The last
// eighth of the limit is root's. Of what is left of the rest, a holder may have a quarter, so that the
// next holder always finds some.
func withinShare(own, used, limit int) bool { return 4*own < limit-limit/8-used }

// refusal says why the taker of row may not take it, or returns errno.OK. batch is about to be taken.
func (m *Manager) refusal(row *wire.Snapshot, batch []wire.Snapshot) (errno.Code, string) {
	taker, siblings := row.Taker(), 0
	count := func(other *wire.Snapshot) {
		if other.Root == row.Root && other.State <= wire.SnapLive && other.Taker().IsRoot() == taker.IsRoot() {
			siblings++
		}
	}
	for _, other := range m.Table.Rows(row.Root) {
		count(other)
	}
	for i := range batch {
		count(&batch[i])
	}
	switch used := len(m.Table.Rows(0)) + len(batch); {
	case m.RootOnly && taker.UID != 0:
		return errno.EPERM, onlyRoot
	case siblings >= wire.MaxSnapshots:
		return errno.EMLINK, fmt.Sprintf("a directory may have %d snapshots", wire.MaxSnapshots)
	case used >= wire.MaxAllSnapshots:
		return errno.EMLINK, fmt.Sprintf("a cluster may have %d snapshots", wire.MaxAllSnapshots)
	case !taker.IsRoot() && !withinShare(m.Table.RowsOf(snaptable.HolderOf(taker)), used, wire.MaxAllSnapshots):
		return errno.EMLINK, nameOf(taker) + " has used up its share of the cluster's snapshots"
	case m.Leader.Own.Log.Full():
		return errno.ENOSPC, "the OSDs are full"
	case taker.Expendable && m.spaceIsShort():
		return errno.ENOSPC, "they are expendable, and space is short"
	}
	return errno.OK, ""
}

// scheduleRefusal does so for a schedule that the caller sets, or with no period removes.
func (m *Manager) scheduleRefusal(caller wire.SnapTerms, s *wire.SnapSchedule) (errno.Code, string) {
	old, exists := m.Table.Schedules[s.Root]
	holder, used := snaptable.HolderOf(s.Terms()), len(m.Table.Schedules)
	switch {
	case exists && !mayDelete(caller, old.Terms()):
		return errno.EPERM, "root has protected the schedule"
	case s.EverySeconds == 0 && !exists:
		return errno.ENODATA, ""
	case s.EverySeconds == 0:
		return errno.OK, ""
	case s.Root == 0 || s.Retained() == 0 || s.Retained() >= wire.MaxSnapshots:
		return errno.EINVAL, fmt.Sprintf("a schedule must retain 1 to %d snapshots", wire.MaxSnapshots-1)
	case s.Protected && caller.UID != 0:
		return errno.EPERM, "only root may protect a schedule"
	case m.RootOnly && caller.UID != 0:
		return errno.EPERM, onlyRoot
	case exists && snaptable.HolderOf(old.Terms()) == holder:
		return errno.OK, ""
	case !exists && used >= wire.MaxSchedules:
		return errno.ENOSPC, fmt.Sprintf("a cluster may have %d schedules", wire.MaxSchedules)
	case !caller.IsRoot() && !withinShare(m.Table.SchedulesOf(holder), used, wire.MaxSchedules):
		return errno.ENOSPC, nameOf(caller) + " has used up its share of the cluster's schedules"
	}
	return errno.OK, ""
}

const onlyRoot = "the setting snapshot_takers lets only root take snapshots"

func nameOf(t wire.SnapTerms) string {
	if t.Key != "" {
		return fmt.Sprintf("the key %q", t.Key)
	}
	return fmt.Sprintf("user %d", t.UID)
}
