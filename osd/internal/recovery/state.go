package recovery

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

// StateKey names the PG's stored value that says whether its copy is complete.
const StateKey = "learn"

// The phases of a stored copy.
const (
	phaseNone    = 0 // a member's, or a former member's
	phaseFilling = 1 // incomplete: it must never become the source of others
	phaseFilled  = 2 // completed in the recorded interval, and has followed the log since
	// phaseSalvaged is a copy that the store has opened after damage. Objects may be missing although
	// nobody has deleted them, so not even the last member may serve it before an operator says so.
	phaseSalvaged = 3
)

// state is the stored value.
type state struct {
	phase    byte
	interval uint64
}

func (s state) kv() wire.KV {
	return wire.KV{Key: StateKey, Val: binary.BigEndian.AppendUint64([]byte{s.phase}, s.interval)}
}

func isWhole(phase byte) bool { return phase != phaseFilling && phase != phaseSalvaged }

// SalvagedKV is the stored value of a copy that nobody may trust before it is refilled or revived.
func SalvagedKV() wire.KV { return state{phase: phaseSalvaged}.kv() }

// Load takes the PG's stored values. It fails on one that it does not understand, because it
// cannot tell then whether the copy is complete.
func (l *Learner) Load(kvs []wire.KV) error {
	for _, kv := range kvs {
		if kv.Key == StateKey {
			if len(kv.Val) != 9 || kv.Val[0] > phaseSalvaged {
				return fmt.Errorf("record %q has the unknown value %x", StateKey, kv.Val)
			}
			l.state = state{kv.Val[0], binary.BigEndian.Uint64(kv.Val[1:])}
		}
	}
	return nil
}

// StoredWhole is Learner.Whole for a PG's stored values.
func StoredWhole(kvs []wire.KV) bool {
	return !slices.ContainsFunc(kvs, func(kv wire.KV) bool {
		return kv.Key == StateKey && len(kv.Val) > 0 && !isWhole(kv.Val[0])
	})
}

// Inherit takes the state of the PG that this one was split from.
func (l *Learner) Inherit(parent *Learner) { l.state = parent.state }

// Whole reports whether the objects are all as the log says.
func (l *Learner) Whole() bool { return isWhole(l.state.phase) }

// Salvaged reports whether the store has lost a part of this copy, which has not been refilled since.
func (l *Learner) Salvaged() bool { return l.state.phase == phaseSalvaged }

// MayCount reports whether the learner was filled in this interval. The primary may then have
// proposed it, and counts its acknowledgements as those of a member (R9).
func (l *Learner) MayCount() bool { return l.state == state{phaseFilled, l.Set.Interval} }

// Invalidate records that the copy is not whole, before its objects are deleted.
func (l *Learner) Invalidate() { l.Log.SubmitMeta(l.enter(phaseFilling)) }

// Forget is called when the PG is removed from the store.
func (l *Learner) Forget() { l.state = state{} }

// enter changes the phase, and returns the value that the caller must submit.
func (l *Learner) enter(phase byte) wire.KV {
	l.state = state{phase, l.Set.Interval}
	return l.state.kv()
}
