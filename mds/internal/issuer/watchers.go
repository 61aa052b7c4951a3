package issuer

import (
	"slices"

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

// writtenElsewhere returns wire.InodeStat.WrittenElsewhere. A client may cache it before it subscribes, but a
// search among many caps is worth it only for a subscriber.
func (c *Caps) writtenElsewhere(in *cache.Inode, s *sessions.Session) bool {
	const searched = 16
	return (in.Caps.Len() <= searched || c.Watched(in)) && slices.ContainsFunc(in.Caps.All(), func(rec *caps.Record) bool {
		return rec.Client != s.ID() && (rec.Writer || rec.Wanted.Has(caps.FileWr))
	})
}

// noteClose tells the watchers if an update follows a close. An older mount only shows that it has
// stopped writing.
func (c *Caps) noteClose(s *sessions.Session, in *cache.Inode, rec *caps.Record, m *wire.CapUpdate) {
	rec.Writer = m.Writer
	stopped := s.Features&wire.ClientChanges == 0 && (m.Dirty != 0 || rec.Wanted.Has(caps.FileWr)) && !m.Wanted.Has(caps.FileWr)
	if c.Watchers != nil && in.IsReg() && (m.Closed || stopped) {
		c.Watchers.Closed(in, s.ID())
	}
}
