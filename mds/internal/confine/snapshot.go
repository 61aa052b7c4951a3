package confine

import (
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/wire"
)

// Snapshot returns the one that the key's path names, or the zero value. No live directory has such
// a path, so the key's Scope contains none.
func (p *Policy) Snapshot() wire.SnapRef { return p.snapshot }

// CheckOwnSnapshot judges a request on snapshots by a key that has one. row is nil if that is gone.
func (p *Policy) CheckOwnSnapshot(m *wire.Request, row *wire.Snapshot) errno.Code {
	r := m.Snap
	switch {
	case m.Op == wire.OpSnapRead && r.Part == wire.SnapChanged: // it would show later names
		return errno.EACCES
	case m.Op == wire.OpSnapRead: // the shell has checked its ticket
		return errno.OK
	case m.Op != wire.OpSnapList || r.Usage || r.Schedules || r.Details:
		return errno.EACCES
	case r.Seek != 0: // the reply has no tickets
		return errno.OK
	case r.Dir != p.snapshot.Root:
		return errno.EACCES
	case r.ID == p.snapshot.ID:
		return errno.OK
	case row == nil || row.State != wire.SnapLive: // another may have its name by now
		return errno.ENOENT
	case r.ID == 0 && r.Name == row.Name && r.Dir == row.Root:
		return errno.OK
	}
	return errno.EACCES
}
