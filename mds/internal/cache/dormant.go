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
// until the delegations have ended (RD1). So do the caps that clients may have borrowed on a published
// inode, until it is withdrawn (RR2).

// DormantClient is that client's id.
const DormantClient = math.MaxUint64

func leavesSync(l *locker.Lock) bool { return !l.Steady() && strings.HasPrefix(l.State(), "sync>") }

// unrecordedCaps returns the dormant and borrowed caps that a gather of in has to wait for.
func (in *Inode) unrecordedCaps() (bits caps.Bits) {
	if !in.Published && !in.readDelegated() {
		return 0
	}
	for i := range in.Lock {
		if l := &in.Lock[i]; leavesSync(l) {
			bits |= l.Type().Mask() & wire.DormantCaps
		}
	}
	return bits
}

func (in *Inode) readDelegated() bool {
	if in.cache.RecallDormant == nil || !in.IsReg() || in.primary == nil {
		return false
	}
	issued, _ := in.Parent().Caps.Bounds()
	return issued.Has(caps.FileCache)
}

func (in *Inode) recallUnrecorded() {
	if in.Published {
		in.cache.WithdrawSoon(in)
	}
	if in.readDelegated() {
		in.cache.RecallDormant(in)
	}
}

// InSync reports whether a lock is in sync.
func (in *Inode) InSync(lock int) bool { return in.Lock[lock].State() == "sync" }

// MayHaveDormantCaps reports whether in is a file whose locks allow them, or still wait for them.
func (in *Inode) MayHaveDormantCaps() bool { return in.IsReg() && in.AllowsReadCaps() }

// AllowsReadCaps reports whether no lock with caps has finished leaving sync.
func (in *Inode) AllowsReadCaps() bool {
	for i := range in.Lock {
		if l := &in.Lock[i]; l.Type().Mask() != 0 && !in.InSync(i) && !leavesSync(l) {
			return false
		}
	}
	return true
}
