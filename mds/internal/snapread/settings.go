package snapread

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"strings"

	"github.com/capstan-fs/capstan/mds/internal/quota"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// addSettings completes an entry with what only virtual xattrs show.
func (x *read) addSettings(e *wire.SnapEntry, v *record.Inode) {
	switch v.Mode & record.ModeType {
	case record.ModeReg:
		e.Pool = x.Layouts.PoolName(v.Layout().Pool)
	case record.ModeDir:
		e.Settings = x.settingsOf(v)
		e.Pool = x.Layouts.PoolName(cmp.Or(v.Layout().Pool, x.Layouts.Default.Pool))
	}
}

func (x *read) settingsOf(dir *record.Inode) *wire.SnapSettings {
	s := wire.SnapSettings{Limits: dir.Limits()}
	s.SoftLimits, _ = dir.SoftLimits()
	if own := dir.Layout(); own.ObjectSize != 0 {
		s.Layout = own
	}
	if dir.IsRealm() || s.Layout.ObjectSize != 0 {
		digest := fnv.New64a()
		digest.Write(fmt.Append(nil, s.Layout, s.Limits))
		if !s.SoftLimits.IsZero() { // other digests stay those of version 0.5.0
			digest.Write(fmt.Append(nil, s.SoftLimits))
		}
		for _, kv := range dir.Xattrs {
			if strings.HasPrefix(kv.Key, record.AccountingXattr) {
				digest.Write(kv.Val)
			}
		}
		s.Digest = digest.Sum64() | 1
	}
	if s.Digest == 0 && x.Part != wire.SnapRoot {
		return nil
	}
	if s.Layout.ObjectSize == 0 && x.Part == wire.SnapRoot {
		s.Layout, s.Default = x.Layouts.Default, true
	}
	if dir.HasAccounting() {
		var err error
		s.GraceSec, s.Owners, err = quota.StoredLimits(dir, x.Owners)
		if x.Owners { // other reads must work without them
			x.err = cmp.Or(x.err, err)
		}
	}
	return &s
}
