package churn

import (
	"fmt"
	"strings"

	"github.com/capstan-fs/capstan/integration/internal/differ"
	"github.com/capstan-fs/capstan/integration/internal/filetree"
)

// rule is a promise that the test checks.
type rule string

const (
	sameResult    rule = "a call returns what it returns on the model"
	sameTree      rule = "every mount shows the model"
	failedCall    rule = "a failed call changes nothing that anybody can read"
	faithfulCopy  rule = "a snapshot, clone, restore or mirror equals the model"
	oneInstant    rule = "a snapshot shows one instant"
	exactInodes   rule = "a double holds every inode number exactly"
	staysInside   rule = "nobody changes more than what they named, and may change"
	commandWorks  rule = "a command succeeds, whatever users have done"
	limitHolds    rule = "a limit holds until it is changed"
	onlyVictims   rule = "no mount is evicted unless it was the victim"
	rightOrEIO    rule = "beyond the redundancy, a file is right or fails with EIO"
	damageIsNamed rule = "a file that fails with EIO is named"
	damageIsLocal rule = "damage to files stops no rank"
	damageEnds    rule = "damage ends when it is overwritten or accepted"
)

// fact is a set of circumstances. Signatures use them to tell faults with one symptom apart.
type fact uint

const (
	clusterFull    fact = 1 << iota
	nearQuota           // a directory's quota may be too small for the operation
	onCallersMount      // read through the mount that made the failed call
	inSnapshot          // read in a snapshot
	inLostPool          // the file's pool had a PG that was given up
)

var factNames = []string{"cluster full", "near a quota", "on the caller's mount", "in a snapshot", "in a lost pool"}

// when returns f if the condition holds, and otherwise no fact.
func (f fact) when(condition bool) fact {
	if condition {
		return f
	}
	return 0
}

func (f fact) String() string {
	var text []string
	for i, name := range factNames {
		if f&(1<<i) != 0 {
			text = append(text, name)
		}
	}
	return strings.Join(text, ", ")
}

// finding is one broken rule, with its evidence. Fields that do not apply are zero.
type finding struct {
	rule  rule
	op    string // the name of the operation
	facts fact
	where string // the tree that was read
	diff  filetree.Difference
	step  differ.Step // the call that failed
	text  string      // what a command or daemon printed, or a description
}

func (f finding) says(text string) bool { return strings.Contains(f.text, text) }

func (f finding) Error() string {
	lines := []string{"broken rule: " + string(f.rule)}
	add := func(used bool, format string, args ...any) {
		if used {
			lines = append(lines, fmt.Sprintf(format, args...))
		}
	}
	add(f.op != "", "operation: %s", f.op)
	add(f.facts != 0, "facts: %v", f.facts)
	add(f.step.Op != "", "call: %s", f.step.Call())
	add(f.where != "", "in %s", f.where)
	add(f.diff.In != 0, "%v", f.diff)
	add(f.text != "", "%s", strings.TrimSpace(f.text))
	return strings.Join(lines, "\n")
}
