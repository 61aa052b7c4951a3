package server

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/capstan-fs/capstan/internal/base/atomicfile"
	"github.com/capstan-fs/capstan/internal/base/raftstore"
	"github.com/capstan-fs/capstan/wire"
)

// votersRecord keeps this monitor's wire.MonVoters, in memory and in a file beside its log.
//
// A sole voter keeps the index that it first noted, so that an image gains nothing by appending entries
// of its own. One of several voters notes a new index once for each change of the members.
type votersRecord struct {
	current atomic.Pointer[wire.MonVoters] // nil until Raft has started

	mu      sync.Mutex     // held while the file is written
	members []QuorumMember // at the last look
	due     uint64         // the index to be committed before the next note; 0: none is due
}

// votersIn counts those of members that vote.
func votersIn(members []QuorumMember) (n int) {
	for _, m := range members {
		if m.Voter {
			n++
		}
	}
	return n
}

// soleIn reports whether this monitor is the only one of members that votes.
func (d *Daemon) soleIn(members []QuorumMember) bool {
	return votersIn(members) == 1 && slices.ContainsFunc(members, func(m QuorumMember) bool { return m.Voter && m.Member == d.member })
}

// followedVoter returns the identity of the only one of members that votes, unless that is this monitor.
func (d *Daemon) followedVoter(members []QuorumMember) string {
	if votersIn(members) != 1 || d.soleIn(members) {
		return ""
	}
	return members[slices.IndexFunc(members, func(m QuorumMember) bool { return m.Voter })].Member
}

func (d *Daemon) votersPath() string { return filepath.Join(d.cfg.Dir, raftstore.VotersFile) }

// loadVoters reads the file. Without one that fits the log, as after an upgrade, the end of the log
// stands in for the index.
func (d *Daemon) loadVoters() error {
	members, last := d.Quorum(), d.raft.Load().LastIndex()
	var stored wire.MonVoters
	err := raftstore.ReadVoters(d.cfg.Dir, &stored)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		d.log.Warn().Err(err).Msgf("replacing %s", d.votersPath())
	}
	switch {
	case err == nil && stored.Sole == d.soleIn(members) && stored.Index <= last:
		d.voters.current.Store(&stored)
	case votersIn(members) > 1:
		d.voters.current.Store(&wire.MonVoters{Index: last})
	default:
		d.voters.current.Store(&wire.MonVoters{})
	}
	return d.noteVoters()
}

// noteVoters brings the record up to date with Raft's configuration.
func (d *Daemon) noteVoters() error {
	v, r := &d.voters, d.raft.Load()
	v.mu.Lock()
	defer v.mu.Unlock()
	// In this order, a change to one voter in between lies after committed, and not after last.
	committed := r.CommitIndex()
	members := d.Quorum()
	last := r.LastIndex()
	if !slices.Equal(members, v.members) {
		v.members = members
		v.due = last
	}
	old := *v.current.Load()
	var next wire.MonVoters
	switch {
	case d.soleIn(members) && !old.Sole:
		next = wire.MonVoters{Sole: true, Index: last}
	case votersIn(members) > 1 && (old.Sole || v.due != 0 && committed >= min(v.due, last)):
		next = wire.MonVoters{Index: committed}
	default:
		return nil
	}
	b, err := json.Marshal(next)
	if err == nil {
		err = atomicfile.Write(d.votersPath(), b, 0o600)
	}
	if err != nil {
		return fmt.Errorf("note the number of voters: %w", err)
	}
	if committed >= min(v.due, last) {
		v.due = 0
	}
	v.current.Store(&next)
	poke(d.push)
	return nil
}

// watchVoters keeps the records of a follower current, and repeats a write that has failed.
func (d *Daemon) watchVoters() {
	for said := ""; d.sleep(askAgain); {
		err := errors.Join(d.noteVoters(), d.noteLineage())
		if term, serves := d.termServed(); serves {
			err = errors.Join(err, d.noteOffice(term))
		}
		if err != nil && err.Error() != said {
			said = err.Error()
			d.log.Warn().Err(err).Msg("trying again")
		}
	}
}

// giveVote makes a voter of a member, and notes that before anybody can be removed again.
func (d *Daemon) giveVote(id raft.ServerID, addr raft.ServerAddress) error {
	if err := d.await(d.raft.Load().AddVoter(id, addr, 0, 0)); err != nil {
		return err
	}
	return d.noteVoters()
}
