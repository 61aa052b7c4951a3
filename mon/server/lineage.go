package server

import (
	"fmt"
	"hash/fnv"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/capstan-fs/capstan/internal/base/must"
	"github.com/capstan-fs/capstan/wire"
)

// maxMilestones limits a lineage, which travels with each Raft request. The oldest are dropped.
const maxMilestones = 64

// The kinds of milestones.
const (
	newLeader  uint8 = iota // the first change of a term
	newMembers              // a configuration with the same voters as the one before it
	newVoters               // any other configuration
)

// milestone is a committed entry by which two histories of the log can be told apart.
type milestone struct {
	_msgpack struct{} `msgpack:",as_array"`
	Index    uint64   `json:"index"`
	Kind     uint8    `json:"kind"`
	// ID is the microsecond in which a new leader appended the entry, or a hash of a configuration's voters.
	ID uint64 `json:"id"`
}

// is ignores the kind, since a lineage that begins late does not know the earlier voters.
func (m milestone) is(other milestone) bool { return m.Index == other.Index && m.ID == other.ID }

// lineage has every milestone after the index From, up to End. It follows from the applied entries
// alone, so the monitors of one history agree on it. It is never changed in place.
type lineage struct {
	_msgpack   struct{}    `msgpack:",as_array"`
	From       uint64      `json:"from"`
	End        uint64      `json:"end"`
	Term       uint64      `json:"term"`   // of the last change; 0: none has been applied
	Voters     uint64      `json:"voters"` // the ID of the last configuration; 0: unknown
	Milestones []milestone `json:"milestones"`
}

// afterChange returns the lineage with one more change.
func (l lineage) afterChange(entry *raft.Log) lineage {
	if l.Term == 0 { // after a snapshot without a lineage, this need not be the first of its term
		l.From = entry.Index
	}
	if entry.Term != l.Term {
		l = l.with(milestone{Index: entry.Index, Kind: newLeader, ID: uint64(entry.AppendedAt.UnixMicro())})
	}
	l.Term, l.End = entry.Term, entry.Index
	return l
}

// afterConfiguration returns the lineage with one more configuration of Raft.
func (l lineage) afterConfiguration(index uint64, c raft.Configuration) lineage {
	var voters []byte
	for _, s := range c.Servers {
		if s.Suffrage == raft.Voter {
			voters = append(append(voters, s.ID...), 0)
		}
	}
	hash := fnv.New64a()
	hash.Write(voters)
	m := milestone{Index: index, Kind: newVoters, ID: hash.Sum64()}
	if m.ID == l.Voters {
		m.Kind = newMembers
	}
	if l.Term == 0 {
		l.From = index
	}
	l.Voters, l.End = m.ID, index
	return l.with(m)
}

func (l lineage) with(m milestone) lineage {
	if len(l.Milestones) >= maxMilestones {
		l.From = max(l.From, l.Milestones[0].Index)
		l.Milestones = l.Milestones[1:]
	}
	l.Milestones = append(slices.Clip(l.Milestones), m)
	return l
}

// apartFrom lists the milestones that the other lineage lacks, since the last leader that both have had.
// It leaves out those from before the other one begins.
func (l lineage) apartFrom(other lineage) (own []milestone) {
	for _, m := range l.Milestones {
		switch shared := slices.ContainsFunc(other.Milestones, m.is); {
		case shared && m.Kind == newLeader:
			own = nil
		case !shared && m.Index > max(l.From, other.From):
			own = append(own, m)
		}
	}
	return own
}

// forkedFrom reports whether the two have committed different entries. One that only lags has not.
func (l lineage) forkedFrom(other lineage) bool {
	own, theirs := l.apartFrom(other), other.apartFrom(l)
	return len(own) > 0 && own[0].Index <= other.End || len(theirs) > 0 && theirs[0].Index <= l.End
}

// changedVotersWithout reports whether this lineage has a change of the voters that the other lacks.
func (l lineage) changedVotersWithout(other lineage) bool {
	return slices.ContainsFunc(l.apartFrom(other), func(m milestone) bool { return m.Kind == newVoters })
}

// estrangedFrom reports whether the two have forked, and no longer agree on who votes.
func (l lineage) estrangedFrom(other lineage) bool {
	return l.forkedFrom(other) && (l.changedVotersWithout(other) || other.changedVotersWithout(l))
}

// supersedes reports whether the other lineage was continued by voters that this one has replaced.
// Of two lineages, at most one supersedes the other.
func (l lineage) supersedes(other lineage) bool {
	return l.forkedFrom(other) && l.changedVotersWithout(other) && !other.changedVotersWithout(l)
}

// mayHaveRemoved reports whether this lineage knows of all that has made a member of the other one's monitor.
func (l lineage) mayHaveRemoved(other lineage) bool {
	if l.forkedFrom(other) {
		return !other.changedVotersWithout(l)
	}
	return l.End >= other.End
}

func encodeRecord(record any) []byte {
	b, err := wire.Append(nil, record)
	must.NoErr(err, "encode %T", record)
	return b
}

// lineageIn returns the lineage of a monitor. That of a release before 0.7.0 is empty, and contradicts none.
func lineageIn(s *wire.MonStanding) (l lineage, _ error) {
	if len(s.Lineage) == 0 {
		return l, nil
	}
	if err := wire.Unmarshal(s.Lineage, &l); err != nil {
		return lineage{}, fmt.Errorf("the lineage of mon.%s: %w", s.Name, err)
	}
	return l, nil
}
