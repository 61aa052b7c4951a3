package snapadmin

import (
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/mds/internal/confine"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/snaptable"
	"github.com/capstan-fs/capstan/wire"
)

// maxSchedulePath cuts a path, so that some schedules always fit an xattr.
const maxSchedulePath = 4096

// listSchedules answers with a page of the schedules at and below a directory. It has the paths of all
// candidates looked up, because a directory does not know what is scheduled below it.
func (m *Manager) listSchedules(q *request.Request, done reply) {
	roots, page := m.visibleSchedules(q), &wire.SnapSchedules{}
	if len(roots) > maxBatch {
		roots = roots[:maxBatch]
		page.Next = roots[maxBatch-1]
	}
	if len(roots) == 0 {
		done(errno.OK, wire.SnapReply{Schedules: page})
		return
	}
	top := q.Snap.Dir
	m.survey.all(visitsOf(wire.VisitLocate, append(roots, top)), func(found []finding) {
		prefix := strings.TrimSuffix(found[len(roots)].Path, "/") + "/"
		if found[len(roots)].Path == "" || slices.ContainsFunc(found, func(f finding) bool { return f.missed }) {
			done(errno.EBUSY, wire.SnapReply{Reason: "not all ranks have reported the paths of the schedules"})
			return
		}
		for i, root := range roots {
			s, exists := m.Table.Schedules[root]
			path, below := strings.CutPrefix(found[i].Path, prefix)
			switch {
			case !exists:
			case root == top:
				page.List = append(page.List, wire.PlacedSchedule{Schedule: s})
			case found[i].Gone && s.Paused && m.Table.Count(root) == 0: // no attempt would notice it
				m.edits = append(m.edits, edit{schedule: wire.SnapSchedule{Root: root}})
			case below:
				page.List = append(page.List, wire.PlacedSchedule{Path: path[:min(len(path), maxSchedulePath)], Schedule: s})
			}
		}
		done(errno.OK, wire.SnapReply{Schedules: page})
	})
}

// visibleSchedules lists, in order, more than a batch of the roots after the request's cursor, or all.
// A path may be private, so only root sees the schedules that others have set below the directory.
func (m *Manager) visibleSchedules(q *request.Request) (roots []wire.Ino) {
	caller := callerOf(q)
	squashed := q.UID == 0 && q.Session.Policy.Hides(confine.Inode{Mode: record.ModeDir})
	after := wire.Ino(q.Snap.Other)
	switch {
	case squashed:
	case caller.IsRoot():
		roots = m.Table.Scheduled(after)
	default:
		roots = m.Table.ScheduledBy(snaptable.HolderOf(caller), after)
	}
	roots = slices.Clone(roots[:min(len(roots), maxBatch+1)])
	if _, has := m.Table.Schedules[q.Snap.Dir]; has && q.Snap.Dir > after {
		roots = append(roots, q.Snap.Dir)
	}
	m.Env.Work(len(roots))
	slices.Sort(roots)
	return slices.Compact(roots)
}
