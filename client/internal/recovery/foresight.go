package recovery

import (
	"errors"
	"slices"
	"syscall"

	"github.com/capstan-fs/capstan/client/internal/delegation"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/wire"
)

// A rank refuses a request only when the replay gets to it. By then an earlier removal may have destroyed a file
// whose new version lies behind the conflict. So a replay with rewrites first asks the ranks about every request, and
// then rehearses its own decisions.

// foresight is the state of those questions.
type foresight struct {
	*reclaim
	births map[wire.Ino]*strandedChange
	used   map[entryName]bool      // by earlier steps, so that the rank does not have their state yet
	stats  map[wire.Ino]*dirStatus // nil for a directory that is gone
}

// dirStatus is what the rank has said of a directory.
type dirStatus struct {
	flags wire.InodeFlags
	ctime wire.Time
}

// foreseeConflicts cuts each program at the first request that the rank would refuse.
func (r *reclaim) foreseeConflicts(o *op.Op, steps []step, births map[wire.Ino]*strandedChange) {
	f := foresight{reclaim: r, births: births, used: map[entryName]bool{}, stats: map[wire.Ino]*dirStatus{}}
	for _, s := range steps {
		ch := s.change
		if ch == nil {
			continue
		}
		if !r.isCut(s.by, s.at) && f.conflicts(o, ch) && !r.over() {
			r.cut(s.by, s.at)
		}
		for _, name := range ch.names() {
			f.used[name] = true
		}
	}
}

func (f foresight) conflicts(o *op.Op, ch *strandedChange) bool {
	req, names := ch.call.Req, ch.names()
	switch {
	case len(names) == 0:
		return req.Op != wire.OpTmpfile && f.isChanged(o, ch, req.Ino)
	case slices.ContainsFunc(names, func(name entryName) bool { return f.isClosed(o, ch, name.dir) }):
		return true
	case req.Op == wire.OpLink && f.isChanged(o, ch, req.Other):
		return true
	case delegation.MakesInode(req.Op) || req.Op == wire.OpLink:
		return f.differs(o, ch, place{entryName: names[0]})
	case ch.inodes[0] == nil: // the request names no inodes
		return false
	case req.Op == wire.OpRmdir && f.isRefilled(o, ch, ch.subject()):
		return true
	}
	want := ch.expectation()
	if want == nil {
		return false
	}
	return f.differs(o, ch, place{names[0], *want.Name}) || want.NewName != nil && f.differs(o, ch, place{names[1], *want.NewName})
}

// differs reports whether a name does not lead to an unchanged inode, or is not free if p has none.
func (f foresight) differs(o *op.Op, ch *strandedChange, p place) bool {
	if f.used[p.entryName] || f.births[p.dir] != nil {
		return false
	}
	if p.ino != 0 {
		return !f.leadsTo(o, ch.rank, p, wire.ReqReplay) || f.isChanged(o, ch, p.ino)
	}
	lookup := f.newCall(&wire.Request{Op: wire.OpLookup, Flags: wire.ReqReplay, Ino: p.dir, Name: p.name}, nil)
	return !errors.Is(f.ask(o, ch.rank, lookup), syscall.ENOENT)
}

// isChanged reports whether another host has changed an inode from before the outage.
func (f foresight) isChanged(o *op.Op, ch *strandedChange, ino wire.Ino) bool {
	getattr := &wire.Request{Op: wire.OpGetattr, Flags: wire.ReqReclaim, Ino: ino, Mask: inode.StatMask}
	return f.births[ino] == nil && f.ask(o, ch.rank, f.newCall(getattr, nil)) != nil
}

// isClosed reports whether a directory is gone, or has a flag of chattr that forbids the change.
func (f foresight) isClosed(o *op.Op, ch *strandedChange, dir wire.Ino) bool {
	if f.births[dir] != nil {
		return false
	}
	code, status := ch.call.Req.Op, f.statusOf(o, ch, dir)
	takesName := delegation.Deletes(code) || code == wire.OpRename && (dir == ch.call.Req.Ino || ch.inodes[3] != nil)
	return status == nil || status.flags&wire.InodeImmutable != 0 || status.flags&wire.InodeAppendOnly != 0 && takesName
}

// isRefilled reports whether another host has changed the entries of a directory since a change removed it.
func (f foresight) isRefilled(o *op.Op, ch *strandedChange, dir wire.Ino) bool {
	if f.births[dir] != nil {
		return false
	}
	status := f.statusOf(o, ch, dir)
	return status == nil || ch.call.Req.Attr.Ctime.Before(status.ctime)
}

func (f foresight) statusOf(o *op.Op, ch *strandedChange, dir wire.Ino) *dirStatus {
	if status, known := f.stats[dir]; known {
		return status
	}
	var status *dirStatus
	getattr := f.newCall(&wire.Request{Op: wire.OpGetattr, Ino: dir, Mask: inode.StatMask}, func(m *wire.Reply) {
		if m.Target == nil {
			status = &dirStatus{}
		} else if m.Target.Attr.Nlink > 0 {
			status = &dirStatus{flags: m.Target.Flags, ctime: m.Target.Attr.Ctime}
		}
	})
	if f.ask(o, ch.rank, getattr) != nil {
		status = nil
	}
	f.stats[dir] = status
	return status
}
