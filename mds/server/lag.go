package server

import (
	"time"

	"github.com/capstan-fs/capstan/mds/internal/env"
)

// usualLagNs is a delay of a timer or of a message that the rank is not told about.
const usualLagNs = int64(100 * time.Millisecond)

// lagMeter finds mds.Event.LagNs.
type lagMeter struct {
	stepBy int64 // when the next step is due at the latest; 0: never
}

// expect takes the tick that the step at now has asked for.
func (m *lagMeter) expect(tick, now int64) {
	m.stepBy = 0
	if tick != 0 {
		m.stepBy = max(tick, now)
	}
}

// at returns the lag of a step, given the longest wait at the gate. A step that comes late follows a
// long step or a stall of the process. Its delay counts twice, because the stall began before the
// step was due, and what arrived meanwhile has not even reached the gate.
func (m *lagMeter) at(now, gateWaitNs int64) int64 {
	lag := gateWaitNs
	if m.stepBy != 0 {
		lag = max(lag, min(2*(now-m.stepBy), env.MaxStallLagNs))
	}
	if lag <= usualLagNs {
		return 0
	}
	return lag
}
