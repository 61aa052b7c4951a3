package quota

import (
	"math"
	"strconv"
	"strings"

	"github.com/capstan-fs/capstan/internal/base/dirquota"
	"github.com/capstan-fs/capstan/internal/base/units"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

// LimitXattrs are those of a directory's own quota.
var LimitXattrs = []string{wire.QuotaBytesXattr, wire.QuotaFilesXattr, dirquota.SoftBytesXattr, dirquota.SoftFilesXattr}

func limitsBytes(xattr string) bool {
	return xattr == wire.QuotaBytesXattr || xattr == dirquota.SoftBytesXattr
}

func isSoft(xattr string) bool {
	return xattr == dirquota.SoftBytesXattr || xattr == dirquota.SoftFilesXattr
}

// limitsOf returns the hard or the soft limits, whichever the xattr is one of.
func limitsOf(dir *record.Inode, xattr string) wire.QuotaAmount {
	if soft, _ := dir.SoftLimits(); isSoft(xattr) {
		return soft
	}
	return dir.Limits()
}

// store is the reverse of limitsOf. A new soft limit gets a new grace period.
func store(dir *record.Inode, xattr string, limit wire.QuotaAmount) {
	if !isSoft(xattr) {
		dir.SetLimits(limit)
		return
	}
	_, since := dir.SoftLimits()
	*field(&since, xattr) = 0
	dir.SetSoftLimits(limit, since)
}

// parseLimit reads a size or a count.
func parseLimit(xattr string, value []byte) (uint64, bool) {
	parse := units.Count
	if limitsBytes(xattr) {
		parse = units.Bytes
	}
	n, err := parse(strings.TrimRight(string(value), "\x00 \t\r\n"))
	return n, err == nil && n <= math.MaxInt64
}

func field(limit *wire.QuotaAmount, xattr string) *uint64 {
	if limitsBytes(xattr) {
		return &limit.Bytes
	}
	return &limit.Files
}

// Xattr returns the value of a quota xattr, or nil if the directory has no quota.
func Xattr(dir *cache.Inode, xattr string) []byte {
	limit := limitsOf(&dir.Rec, xattr)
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
	limit, hard := limitsOf(&q.In.Rec, q.Xname), q.In.Rec.Limits()
	part := field(&limit, q.Xname)
	n, valid := parseLimit(q.Xname, q.Xval)
	switch {
	case q.Op == wire.OpRmxattr:
		n = 0
	case !valid, isSoft(q.Xname) && n != 0 && *field(&hard, q.Xname) == 0:
		return errno.EINVAL
	case q.OpenFlags&record.XattrCreate != 0 && *part != 0:
		return errno.EEXIST
	case q.OpenFlags&record.XattrReplace != 0 && limit.IsZero():
		return errno.ENODATA
	}
	if *part != n {
		*part = n
		s.Stats.Reassign(q.In, func() { store(&q.In.Rec, q.Xname, limit) })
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
