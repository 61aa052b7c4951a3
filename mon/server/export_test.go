package server

import (
	"encoding/json"
	"os"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/wire"
)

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

// Doubt makes a leader ask whether it should yield, as its core does.
func (d *Daemon) Doubt() { d.unfit <- "a test says so" }

// Commit applies a change on a leader.
func (d *Daemon) Commit(c mon.Change) error { return d.commit(c) }

// RemoveFromRaft takes a member out of the quorum, and leaves the MonMap as it is.
func (d *Daemon) RemoveFromRaft(member string) error {
	return d.raft.Load().RemoveServer(raft.ServerID(member), 0, 0).Error()
}

// HoldMembership keeps the leader from changing the quorum by itself.
func (d *Daemon) HoldMembership() (release func()) {
	d.admitting.Lock()
	return d.admitting.Unlock
}

// AddWithoutVote adds a member to the quorum.
func (d *Daemon) AddWithoutVote(member, addr string) error {
	return d.raft.Load().AddNonvoter(raft.ServerID(member), raftAddress(member, addr), 0, 0).Error()
}

// LastAnswer is when the named monitor last accepted this one as its leader.
func (d *Daemon) LastAnswer(name string) time.Time { return d.lastAnswer(name) }

// TrimLog takes a snapshot, and deletes all entries but the last.
func (d *Daemon) TrimLog() error {
	r := d.raft.Load()
	config := r.ReloadableConfig()
	config.TrailingLogs = 1
	if err := r.ReloadConfig(config); err != nil {
		return err
	}
	return r.Snapshot().Error()
}

// LastIndex is the end of the monitor's log.
func (d *Daemon) LastIndex() uint64 { return d.raft.Load().LastIndex() }

// Offices lists the terms of sole voters that the monitor knows of.
func (d *Daemon) Offices() []wire.MonOffice { return d.offices.list() }

// LineageIsNoted reports whether the file has all milestones.
func (d *Daemon) LineageIsNoted() bool {
	var stored lineage
	b, err := os.ReadFile(d.lineagePath())
	return err == nil && json.Unmarshal(b, &stored) == nil && slices.Equal(stored.Milestones, d.lineage().Milestones)
}

// Meet shows this monitor the answer of another one, which need not be on its network.
func (d *Daemon) Meet(other *Daemon) { d.checkOwnStore(other.addr, other.standing()) }

// Abstains reports whether the monitor has yielded in its present term.
func (d *Daemon) Abstains() bool {
	return !d.parts.trans.abstention.mayLead(d.raft.Load().CurrentTerm())
}

// Admit answers another monitor's request to join.
func (d *Daemon) Admit(other *Daemon) *wire.MonJoined {
	return d.admit(&wire.MonJoin{Name: other.cfg.Name, Member: other.member, Addr: other.addr, RaftAddr: other.info().RaftAddr})
}
