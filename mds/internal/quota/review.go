package quota

import (
	"fmt"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/wire"
)

// byteLimits returns the terms of those quotas of a directory that limit the bytes of an inode's owners.
func (s *Service) byteLimits(dir *cache.Inode, uid, gid uint32) (list []terms) {
	owners := []wire.Owner{wire.Everyone}
	if dir.Rec.HasAccounting() {
		owners = append(owners, wire.UserOwner(uid), wire.GroupOwner(gid))
	}
	rules := policyOf(&dir.Rec)
	for _, o := range owners {
		if t := s.termsOf(dir, rules, o); t.limit().Bytes != 0 {
			list = append(list, t)
		}
	}
	return list
}

// LimitsBytes reports whether there is one. The directory's header must be cached.
func (s *Service) LimitsBytes(dir *cache.Inode, uid, gid uint32) bool {
	return len(s.byteLimits(dir, uid, gid)) > 0
}

// Exceeded names one that is exceeded, or returns "". What snapshots keep grows without an allowance,
// so it also recalls the allowances that are out.
func (s *Service) Exceeded(dir *cache.Inode, uid, gid uint32) string {
	for _, t := range s.byteLimits(dir, uid, gid) {
		if t.Used.Bytes <= t.limit().Bytes {
			continue
		}
		if a := s.accounts[key{dir.Ino(), t.Owner}]; a != nil && a.phase == granting && a.free.Bytes > 0 {
			s.recall(a)
		}
		if t.Owner == wire.Everyone {
			return "the quota of a directory"
		}
		return fmt.Sprintf("the quota of %v", t.Owner)
	}
	return ""
}
