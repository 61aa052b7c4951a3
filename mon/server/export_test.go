package server

import "github.com/hashicorp/raft"

// Demote takes a member's vote.
func (d *Daemon) Demote(member string) error {
	return d.raft.Load().DemoteVoter(raft.ServerID(member), 0, 0).Error()
}

// NeverTireOfTheFirstElection makes the monitors that start before undo is called wait for every voter.
func NeverTireOfTheFirstElection() (undo func()) {
	usual := firstElectionPatience
	firstElectionPatience = 1 << 20
	return func() { firstElectionPatience = usual }
}
