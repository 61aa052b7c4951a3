package issuer

import (
	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/wire"
)

// Watchers are the clients that have subscribed to changes.
type Watchers interface {
	Watched(*cache.Inode) bool
	Closed(in *cache.Inode, client uint64)
}

// Watched returns wire.InodeStat.Watched.
func (c *Caps) Watched(in *cache.Inode) bool { return c.Watchers != nil && c.Watchers.Watched(in) }

// noteClose tells the watchers if an update follows a close. An older mount only shows that it has
// stopped writing.
func (c *Caps) noteClose(s *sessions.Session, in *cache.Inode, rec *caps.Record, m *wire.CapUpdate) {
	stopped := s.Features&wire.ClientChanges == 0 && (m.Dirty != 0 || rec.Wanted.Has(caps.FileWr)) && !m.Wanted.Has(caps.FileWr)
	if c.Watchers != nil && in.IsReg() && (m.Closed || stopped) {
		c.Watchers.Closed(in, s.ID())
	}
}
