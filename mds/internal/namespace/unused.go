package namespace

import (
	"math"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/wire"
)

// CheckUnused checks the condition of a client's unlink, if it has one. Any other client with a cap
// may have the file open without having told the rank, so it must release the cap first.
func (s *Strays) CheckUnused(in *cache.Inode, client uint64, u *wire.Unused) (e errno.Code) {
	if u == nil {
		return errno.OK
	}
	if in.Ino() != u.Ino || !u.Holds(new(in.Attr())) {
		return errno.ECANCELED
	}
	// Caps end with an export, so an aged one shows that the file did not come with a recent import.
	if own := in.Caps.Get(client); s.tree.Arrivals.Has(in, s.tree.Env.Now) && (own == nil || own.ID != u.AgedCap) {
		e = errno.EINPROGRESS
	} else if in.Busy() {
		e = errno.EBUSY
	} else if u.DryRun {
		e = errno.EEXIST
	}
	for _, rec := range in.Caps.All() {
		if rec.Client == client {
			continue
		}
		if holder := s.sessions.Get(rec.Client); holder.Alive() {
			s.sessions.Send(holder, 0, 0, &wire.Recall{Max: math.MaxUint32, Unused: u})
		}
		e = errno.EBUSY
	}
	return e
}
