package ops

import (
	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/issuer"
	"github.com/capstan-fs/capstan/mds/internal/request"
)

const waitGrowth = "the OSDs are asked whether the file is longer than its unconfirmed metadata says"

// growthCheck is the look at the object in which a file ends.
type growthCheck struct {
	begun, ended bool
	size         uint64
	truncSeq     uint32
}

// refuseOutgrown keeps writers from a file whose data goes beyond its size. While the metadata is unconfirmed,
// that shows an older inode, and an append would overwrite synced data (docs/internals/replication.md).
func (s *Server) refuseOutgrown(q *request.Request) errno.Code {
	osd, unconfirmed := s.Env.AwaitedOSD()
	in := q.In
	writes := q.Want.Has(caps.FileWr) && q.OpenFlags&openTruncate == 0 && !q.Replayed && !q.Reclaims()
	if !unconfirmed || !writes || !in.IsReg() || issuer.HasWriters(in) || in.Rec.CutFrom > 0 {
		return errno.OK // a writer or a truncation explains such data
	}
	check := request.State[growthCheck](q)
	if !check.begun {
		check.begun = true
		check.truncSeq = in.Rec.TruncSeq
		wake := q.Waker()
		s.Caps.Host.ProbeSize(in, in.Rec.Size+1, func(size uint64) {
			check.ended = true
			check.size = size
			wake()
		})
	}
	switch {
	case !check.ended:
		return q.Park(waitGrowth)
	case check.size <= in.Rec.Size || check.truncSeq != in.Rec.TruncSeq:
		return errno.OK
	}
	if s.Env.Now >= s.nextOlderWarning {
		s.nextOlderWarning = s.Env.Now + 1e9
		s.Env.Warnf("%q cannot be written: it has data beyond its size, so osd.%d has newer metadata", s.Replicas.Ancestors.Path(in), osd)
	}
	return errno.EIO
}
