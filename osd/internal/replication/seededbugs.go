package replication

import (
	"github.com/capstan-fs/capstan/osd/internal/acting"
	"github.com/capstan-fs/capstan/osd/internal/env"
	"github.com/capstan-fs/capstan/osd/internal/object"
)

// SeedBugs replaces the rules that faults switch off.
func (p *Primary) SeedBugs(faults env.Fault) {
	if faults.Has(env.EarlyAck) {
		p.awaits = func(*acting.Peer) bool { return false }
	}
}

// SeedBugs replaces the rules that faults switch off.
func (r *Replica) SeedBugs(faults env.Fault) {
	if faults.Has(env.AckDamaged) {
		r.memberMeetsDamage = func(*object.Change) bool { return false }
	}
	if faults.Has(env.FilledLacks) {
		r.learnerMeetsDamage = func(*object.Change) bool { return false }
	}
}
