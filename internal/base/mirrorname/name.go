// Package mirrorname reads and writes the names of a mirror's snapshots, which are all its state.
package mirrorname

import (
	"regexp"
	"strings"
	"time"
)

// TimeLayout ends the names of all snapshots that Capstan's commands take.
const TimeLayout = "2006-01-02-15_04_05.000_UTC"

// Kind begins a name.
type Kind string

// The kinds.
const (
	Sent     Kind = "mirror-source-" // the source as a round has read it
	Received Kind = "mirror-"        // the target after that round; version 0.3.0 gave this name to both
	Promoted Kind = "promoted-"      // the target has become the live tree
)

// The beginnings of the snapshots that keep what a command has replaced. A time follows.
const (
	BeforeRestore = "before-restore-"
	Undone        = "undone-by-mirror-"
	Interrupted   = Undone + "interrupted-" // the changes followed a round that did not finish
	Superseded    = "undone-by-switch-"     // by a promotion, or by a mirror that has changed its direction
)

// Name is that of one round.
type Name struct {
	Kind       Kind
	Pair       string // eight hexadecimal digits for the source and the target, in that order
	Incomplete bool   // the target lacks something
	Taken      time.Time
}

const incomplete = "incomplete-"

var pattern = regexp.MustCompile(`^(` + string(Sent+"|"+Received+"|"+Promoted) + `)([0-9a-f]{8})-(` + incomplete + `)?(.*)$`)

// Parse returns the zero value for any other name.
func Parse(name string) Name {
	if !strings.HasPrefix(name, string(Received)) && !strings.HasPrefix(name, string(Promoted)) {
		return Name{}
	}
	parts := pattern.FindStringSubmatch(name)
	if parts == nil {
		return Name{}
	}
	taken, err := time.Parse(TimeLayout, parts[4])
	if err != nil {
		return Name{}
	}
	return Name{Kind: Kind(parts[1]), Pair: parts[2], Incomplete: parts[3] != "", Taken: taken}
}

func (n Name) String() string {
	text := string(n.Kind) + n.Pair + "-"
	if n.Incomplete {
		text += incomplete
	}
	return text + n.Taken.UTC().Format(TimeLayout)
}

// SameRound reports whether both names belong to one round.
func (n Name) SameRound(other Name) bool { return n.Pair == other.Pair && n.Taken.Equal(other.Taken) }

// Promotes reports whether a snapshot that follows a target's last round shows that people work there.
// In version 0.3.0, a restore was the way to switch.
func Promotes(name string) bool {
	return Parse(name).Kind == Promoted || strings.HasPrefix(name, BeforeRestore)
}
