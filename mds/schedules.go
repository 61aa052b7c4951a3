package mds

import (
	"maps"
	"slices"
	"time"

	"github.com/capstan-fs/capstan/mds/internal/snaptable"
	"github.com/capstan-fs/capstan/wire"
)

// schedulePage limits the list of one answer.
const schedulePage = 1000

// Schedules is a page of the cluster's snapshot schedules, in the order of their inode numbers. Only
// rank 0 has any.
type Schedules struct {
	List []Schedule `json:"list"`
	Left int        `json:"left"` // those after the page
}

// Schedule is one of them, and how it fares.
type Schedule struct {
	wire.SnapSchedule
	Ino wire.Ino `json:"ino"`
	// Path is that of its directory if rank 0 has it cached, or else the one at its last snapshot, if any.
	Path         string    `json:"path"`
	LastSuccess  time.Time `json:"last_success,omitzero"`
	FailingSince time.Time `json:"failing_since,omitzero"` // since the rank has started, at most
	Error        string    `json:"error,omitempty"`
}

// Name is the path, or else the inode number.
func (s *Schedule) Name() string {
	if s.Path == "" {
		return "inode " + s.Ino.String()
	}
	return s.Path
}

// Schedules lists those of the directories after an inode number.
func (r *Rank) Schedules(after wire.Ino) Schedules {
	if r.snaps.admin == nil {
		return r.describeSchedules(nil)
	}
	return r.describeSchedules(r.snaps.cover.Table.Scheduled(after))
}

// FailingSchedules lists those whose last attempt has failed.
func (r *Rank) FailingSchedules() Schedules {
	if r.snaps.admin == nil {
		return r.describeSchedules(nil)
	}
	return r.describeSchedules(slices.Sorted(maps.Keys(r.snaps.admin.Failures())))
}

func (r *Rank) describeSchedules(roots []wire.Ino) Schedules {
	page := Schedules{List: []Schedule{}, Left: max(0, len(roots)-schedulePage)}
	utc := func(t wire.Time) time.Time { return time.Unix(t.Sec, int64(t.Nsec)).UTC() }
	for _, root := range roots[:len(roots)-page.Left] {
		s := Schedule{SnapSchedule: r.snaps.cover.Table.Schedules[root], Ino: root}
		if last := r.snaps.admin.LastScheduled(root); last != nil {
			s.Path, s.LastSuccess = last.Path, utc(last.Created)
		} else if rows := r.snaps.cover.Table.Rows(root); len(rows) > 0 {
			s.Path = rows[len(rows)-1].Path
		}
		if in := r.cache.Inode(root); in != nil && !in.IsStub() && !in.IsSystem() && !in.IsStray() {
			s.Path = r.replicas.Ancestors.Path(in)
		}
		if failure, fails := r.snaps.admin.Failures()[root]; fails {
			s.FailingSince, s.Error = utc(failure.Since), failure.Reason
		}
		page.List = append(page.List, s)
	}
	return page
}

// SnapshotCounts are the figures of rank 0 for metrics.
type SnapshotCounts struct {
	Live, Deleted, OfUsers      int
	Schedules, FailingSchedules int
	Shed                        uint64
	Mirrors                     []Mirror
}

// SnapshotCounts returns nil at other ranks.
func (r *Rank) SnapshotCounts() *SnapshotCounts {
	admin, t := r.snaps.admin, r.snaps.cover.Table
	if admin == nil {
		return nil
	}
	return &SnapshotCounts{Live: t.InState(wire.SnapLive), Deleted: t.InState(wire.SnapDeleted) + t.InState(wire.SnapTrimming),
		OfUsers: len(t.Rows(0)) - t.RowsOf(snaptable.Holder{}), Schedules: len(t.Schedules),
		FailingSchedules: len(admin.Failures()), Shed: admin.Shed(), Mirrors: r.Mirrors()}
}
