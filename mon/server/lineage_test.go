package server

import (
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/wire"
)

// lineageOfLog reads one entry from each word. A digit and a letter are a change, by its term and its leader.
// "=abc" is a configuration with these voters, and "-" an entry that a snapshot without a lineage covers.
func lineageOfLog(log string) (l lineage) {
	for i, word := range strings.Fields(log) {
		switch index := uint64(i + 1); word[0] {
		case '-':
		case '=':
			var c raft.Configuration
			for _, name := range word[1:] {
				c.Servers = append(c.Servers, raft.Server{ID: raft.ServerID(name)})
			}
			l = l.afterConfiguration(index, c)
		default:
			l = l.afterChange(&raft.Log{Index: index, Term: uint64(word[0]), AppendedAt: time.Unix(int64(word[1]), int64(i)*1000)})
		}
	}
	return l
}

func TestOnlyTheSideThatHasChangedItsVotersSupersedes(t *testing.T) {
	const moved = "=abc 1a 1a 2a =ab =abd 2a"
	for name, c := range map[string]struct {
		other                 string
		estranged, superseded bool
	}{
		"the same":                      {other: moved},
		"an older release":              {other: ""},
		"it lags":                       {other: "=abc 1a 1a"},
		"it is ahead":                   {other: moved + " 3d =bd"},
		"it begins within a term":       {other: "- - 1a 2a =ab"},
		"it begins with the move":       {other: "- - - - =ab =abd 2a 3b"},
		"a restore":                     {other: "- - - - - - - - 1b =b 2b"},
		"a higher term":                 {"=abc 1a 9c", true, true},
		"the same term and index":       {"=abc 1a 1a 2c", true, true},
		"a longer log":                  {"=abc 1a 2c 2c 2c 2c 2c 2c 3b", true, true},
		"a further member with no vote": {"=abc 1a 2c =abc", true, true},
		"other voters too":              {"=abc 1a 2c =bc", true, false},
	} {
		own, other := lineageOfLog(moved), lineageOfLog(c.other)
		if own.estrangedFrom(other) != c.estranged || other.estrangedFrom(own) != c.estranged {
			t.Errorf("%s: estranged is not %v on both sides", name, c.estranged)
		}
		if own.supersedes(other) != c.superseded || other.supersedes(own) {
			t.Errorf("%s: supersedes is %v, and %v in reverse", name, own.supersedes(other), other.supersedes(own))
		}
	}
}

func TestALineageThatHasDroppedMilestonesHasNotForkedFromItsPast(t *testing.T) {
	log := strings.Fields("=abc" + strings.Repeat(" 1a 1a =ab 2b =abc", maxMilestones))
	whole := lineageOfLog(strings.Join(log, " "))
	if len(whole.Milestones) != maxMilestones {
		t.Errorf("it has %d milestones", len(whole.Milestones))
	}
	for end := range log {
		if whole.forkedFrom(lineageOfLog(strings.Join(log[:end], " "))) {
			t.Fatalf("it has forked from its first %d entries", end)
		}
	}
}

func TestASnapshotHasALineageOnlyWhenNoOlderReleaseMayReadIt(t *testing.T) {
	s := snapshot{mon.Empty(), lineageOfLog("=abc 1a")}
	if !reflect.DeepEqual(s.encode(), s.state.Encode()) {
		t.Error("the snapshot of an earlier level is not a bare state")
	}
	s.state.Level = wire.Level7
	got, err := decodeSnapshot(s.encode())
	if err != nil || !reflect.DeepEqual(got.lineage, s.lineage) {
		t.Errorf("the lineage comes back as %+v (%v)", got.lineage, err)
	}
}
