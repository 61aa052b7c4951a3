package server

import "time"

// sampleEvery limits the system calls that ask for the CPU time.
const sampleEvery = int64(50 * time.Millisecond)

// busyMeter measures a rank's load. That is the time of its steps or the CPU time of its process,
// whichever is more: messages cost more outside of steps than in them, and a host that has no CPU to
// spare only makes steps longer.
type busyMeter struct {
	cpu       func() time.Duration // may be nil
	lastStep  time.Duration
	inSteps   time.Duration // since sampledAt
	sampledAt int64
	used      time.Duration // by cpu, at sampledAt
}

// stepped takes the time of a step, and the units of work that it has counted. A step that took far
// longer than that work can was interrupted, which says nothing about its directory.
func (m *busyMeter) stepped(took time.Duration, work int) {
	m.inSteps += took
	m.lastStep = min(took, 200*time.Microsecond+time.Duration(work)*10*time.Microsecond)
}

// take returns the fields LastStepNs and BusyNs of the next event.
func (m *busyMeter) take(now int64) (lastStepNs, busyNs int64) {
	lastStepNs = max(int64(m.lastStep), 1)
	if now-m.sampledAt < sampleEvery {
		return lastStepNs, 0
	}
	before := m.used
	if m.cpu != nil {
		m.used = m.cpu()
	}
	if m.sampledAt != 0 {
		busyNs = int64(max(m.inSteps, m.used-before))
	}
	m.sampledAt, m.inSteps = now, 0
	return lastStepNs, busyNs
}
