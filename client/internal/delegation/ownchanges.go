package delegation

import (
	"cmp"

	"github.com/capstan-fs/capstan/client/internal/delegationstate"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/request"
	"github.com/capstan-fs/capstan/client/internal/timeouts"
	"github.com/capstan-fs/capstan/wire"
)

// No program on this host may see one of its changes later than other hosts do. This file prepares each
// change of entries for that; see "A host's own changes" in docs/internals/kernel.md.

// entry is a name that a request changes.
type entry struct {
	dir  *inode.Inode
	name string
}

// entriesOf returns the names that r changes. Their directories are locked and referenced.
func (m *Manager) entriesOf(o *op.Op, r *wire.Request) (entries []entry) {
	if dir := m.Inodes.Lock(o, r.Ino); dir != nil {
		entries = append(entries, entry{dir, r.Name})
	}
	if newDir := m.Inodes.Lock(o, r.NewDir); newDir != nil && r.Op == wire.OpRename {
		entries = append(entries, entry{newDir, r.NewName})
	}
	return entries
}

// beginOwnChange precedes a synchronous change of entries, and asks for a hold if that is needed.
func (m *Manager) beginOwnChange(o *op.Op, r *wire.Request) []entry {
	entries, held := m.entriesOf(o, r), false
	for _, e := range entries {
		if r.Op == wire.OpLink && m.linksAcrossRanks(o, r, e.dir) {
			// The call will wait for the other rank after the reply, so a hold could not last until its end.
			m.Kernel.Expire(o, e.dir, timeouts.Only(e.name))
		}
		held = held || m.Kernel.NeedsHold(o, r, e.dir, e.name)
	}
	if held {
		r.Flags |= wire.ReqHold
	}
	for _, e := range entries {
		e.dir.BeginOwnChange(e.name, held)
		if e.dir.KernelTrustsAttrs() {
			m.Kernel.VoidAttrs(o, e.dir)
		}
	}
	return entries
}

func (m *Manager) linksAcrossRanks(o *op.Op, r *wire.Request, dir *inode.Inode) (across bool) {
	m.Inodes.Visit(o, r.Other, func(in *inode.Inode) {
		at, _ := m.Requests.Route(r, dir)
		across = in.At != at
	})
	return across
}

// endOwnChange follows the wait for cl. The hold of an abandoned call runs out at the rank.
func (m *Manager) endOwnChange(o *op.Op, cl *request.Call, entries []entry) {
	for _, e := range entries {
		if !cl.Abandoned {
			e.dir.EndOwnChange(e.name)
			continue
		}
		e.dir.Go("", func(o *op.Op) {
			o.Await(cl.Done)
			e.dir.EndOwnChange(e.name)
		})
	}
	if !cl.Abandoned && cl.Reply != nil && cl.Reply.Held {
		m.Kernel.Held(o, cl)
	}
}

// noteUnapplied records an asynchronous change, so that a recall waits until the kernel shows it.
func noteUnapplied(o *op.Op, r *wire.Request, p *prediction) {
	if !o.Thread {
		return
	}
	timed := r.Op.ChangesEntries() && p.dir.Dir.Timeouts.Tracks(r.Name) ||
		r.Op == wire.OpRename && cmp.Or(p.newDir, p.dir).Dir.Timeouts.Tracks(r.NewName)
	existing := p.in
	if MakesInode(r.Op) {
		existing = nil
	}
	add := func(dir, otherDir *inode.Inode) {
		dir.Dir.Unapplied.Add(delegationstate.Change{Thread: o.PID, Request: o.Request, Timed: timed,
			Inodes: [...]wire.Ino{inoOf(existing), inoOf(p.replaced), inoOf(otherDir)}})
	}
	add(p.dir, p.newDir)
	if p.newDir != nil && p.newDir != p.dir {
		add(p.newDir, p.dir)
	}
}

func inoOf(in *inode.Inode) wire.Ino {
	if in == nil {
		return 0
	}
	return in.Ino
}
