package cache

import (
	"math"
	"strings"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/wire"
)

// The holders of a directory's read delegation may have dormant caps on its files, of which the rank
// keeps no record. To a lock that is leaving sync they appear as one more client, so its gather waits
// until the delegations have ended (RD1).

// DormantClient is that client's id.
const DormantClient = math.MaxUint64

func leavesSync(l *locker.Lock) bool { return !l.Steady() && strings.HasPrefix(l.State(), "sync>") }

// dormantCaps returns those that a gather of in has to wait for.
func (in *Inode) dormantCaps() (bits caps.Bits) {
	if in.cache.RecallDormant == nil || !in.IsReg() || in.primary == nil {
		return 0
	}
	if issued, _ := in.Parent().Caps.Bounds(); issued.Has(caps.FileCache) {
		for i := range in.Lock {
			if l := &in.Lock[i]; leavesSync(l) {
				bits |= l.Type().Mask() & wire.DormantCaps
			}
		}
	}
	return bits
}

// InSync reports whether a lock is in sync.
func (in *Inode) InSync(lock int) bool { return in.Lock[lock].State() == "sync" }

// MayHaveDormantCaps reports whether in is a file whose locks allow them, or still wait for them.
func (in *Inode) MayHaveDormantCaps() bool {
	for i := range in.Lock {
		if l := &in.Lock[i]; l.Type().Mask() != 0 && !in.InSync(i) && !leavesSync(l) {
			return false
		}
	}
	return in.IsReg()
}
