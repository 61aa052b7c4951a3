package server

import "github.com/hashicorp/raft"

// Demote takes a member's vote.
func (d *Daemon) Demote(member string) error {
	return d.raft.Load().DemoteVoter(raft.ServerID(member), 0, 0).Error()
}
