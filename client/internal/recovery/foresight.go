package recovery

import (
	"errors"
	"syscall"

	"github.com/capstan-fs/capstan/client/internal/delegation"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/wire"
)

// A rank refuses a request only when the replay gets to it. By then an earlier removal may have destroyed a file
// whose new version lies behind the conflict. So the requests after such a removal are checked beforehand.

// foresight is the state of that check.
type foresight struct {
	*reclaim
	births map[wire.Ino]*strandedChange
	used   map[entryName]bool // by earlier steps, so that the rank does not have their state yet
	exists map[wire.Ino]bool  // directories that were found
}

// foreseeConflicts cuts each program at the first such request that the rank would refuse.
func (r *reclaim) foreseeConflicts(o *op.Op, steps []step, births map[wire.Ino]*strandedChange, rewritten rewrites) {
	f := foresight{reclaim: r, births: births, used: map[entryName]bool{}, exists: map[wire.Ino]bool{}}
	atRisk := false
	for _, s := range steps {
		ch := s.change
		if ch == nil {
			continue
		}
		if atRisk && !r.isCut(s.by, s.at) && f.conflicts(o, ch) && !r.over() {
			r.cut(s.by, s.at)
		}
		for _, name := range ch.names() {
			f.used[name] = true
		}
		atRisk = atRisk || ch.destroysOlderFile(births) && (ch.resizes() || rewritten[ch] != nil)
	}
}

func (f foresight) conflicts(o *op.Op, ch *strandedChange) bool {
	req, names := ch.call.Req, ch.names()
	switch {
	case len(names) == 0:
		return req.Op != wire.OpTmpfile && f.isChanged(o, ch, req.Ino)
	case delegation.MakesInode(req.Op) || req.Op == wire.OpLink:
		return f.differs(o, ch, place{entryName: names[0]})
	case ch.inodes[0] == nil: // the request names no inodes
		return false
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
	return !errors.Is(f.ask(o, ch.rank, lookup), syscall.ENOENT) || f.isRemoved(o, ch, p.dir)
}

// isChanged reports whether another host has changed an inode from before the outage.
func (f foresight) isChanged(o *op.Op, ch *strandedChange, ino wire.Ino) bool {
	getattr := &wire.Request{Op: wire.OpGetattr, Flags: wire.ReqReclaim, Ino: ino, Mask: inode.StatMask}
	return f.births[ino] == nil && f.ask(o, ch.rank, f.newCall(getattr, nil)) != nil
}

func (f foresight) isRemoved(o *op.Op, ch *strandedChange, dir wire.Ino) bool {
	if f.exists[dir] {
		return false
	}
	getattr := f.newCall(&wire.Request{Op: wire.OpGetattr, Ino: dir, Mask: inode.StatMask}, func(m *wire.Reply) {
		f.exists[dir] = m.Target == nil || m.Target.Attr.Nlink > 0
	})
	return f.ask(o, ch.rank, getattr) != nil || !f.exists[dir]
}
