package quota

import (
	"math"
	"strconv"
	"strings"

	"github.com/capstan-fs/capstan/internal/base/units"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

// parseLimit reads a size or a count.
func parseLimit(xattr string, value []byte) (uint64, bool) {
	parse := units.Count
	if xattr == wire.QuotaBytesXattr {
		parse = units.Bytes
	}
	n, err := parse(strings.TrimRight(string(value), "\x00 \t\r\n"))
	return n, err == nil && n <= math.MaxInt64
}

func field(limit *wire.QuotaAmount, xattr string) *uint64 {
	if xattr == wire.QuotaBytesXattr {
		return &limit.Bytes
	}
	return &limit.Files
}

// Xattr returns the value of a quota xattr, or nil if the directory has no quota.
func Xattr(dir *cache.Inode, xattr string) []byte {
	limit := dir.Rec.Limits()
	if limit.IsZero() {
		return nil
	}
	return strconv.AppendUint(nil, *field(&limit, xattr), 10)
}

// SetXattr is the operation that sets or removes a limit. It also works on a full cluster.
func (s *Service) SetXattr() request.Op { return request.Steps(planLimit, s.applyLimit) }

func planLimit(q *request.Request) (e errno.Code) {
	if q.In, e = q.Inode(q.Ino); e != errno.OK {
		return e
	}
	if !q.In.IsDir() {
		return errno.EINVAL
	}
	q.Locks.X(&q.In.Lock[cache.LockXattr])
	return q.FetchHeader(q.In)
}

func (s *Service) applyLimit(q *request.Request) errno.Code {
	q.DependOn(&q.In.Stamp)
	limit := q.In.Rec.Limits()
	part := field(&limit, q.Xname)
	n, valid := parseLimit(q.Xname, q.Xval)
	switch {
	case q.Op == wire.OpRmxattr:
		n = 0
	case !valid:
		return errno.EINVAL
	case q.OpenFlags&record.XattrCreate != 0 && *part != 0:
		return errno.EEXIST
	case q.OpenFlags&record.XattrReplace != 0 && limit.IsZero():
		return errno.ENODATA
	}
	if *part != n {
		*part = n
		s.Stats.Reassign(q.In, func() { q.In.Rec.SetLimits(limit) })
		entry := s.Updates.Begin()
		entry.AddInode(q.In)
		if q.In.Dir().Counts() {
			entry.AddHeader(q.In.Dir())
		}
		q.Commit(entry, q.Ino)
		if a := s.accounts[key{dir: q.Ino}]; a != nil {
			s.recall(a)
		}
		s.notify()
	}
	return q.ReplyInode(q.In)
}
