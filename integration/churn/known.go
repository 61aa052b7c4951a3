package churn

import (
	"github.com/capstan-fs/capstan/integration/internal/filetree"
)

// knownFailure is a fault of the product that is not fixed yet. Its signature must accept no other
// fault. The change that fixes it removes it from here and from docs/internals/churn.md.
type knownFailure struct {
	name      string
	rule      rule
	signature func(finding) bool
}

var knownFailures = []knownFailure{
	{"restore-follows-symlink", staysInside, func(f finding) bool {
		return f.op == opRestoreLink && f.has(atLinkTarget)
	}},
	{"restore-changes-outside-link", staysInside, func(f finding) bool {
		patched := f.diff.In&^(filetree.Contents|filetree.Access|filetree.Xattrs) == 0
		return f.op == opRestore && f.has(linkedIntoTarget) && patched
	}},
	{"copies-drop-quotas", faithfulCopy, func(f finding) bool {
		dropped := f.diff.In == filetree.Quota && f.diff.Got.Quota == ""
		return dropped && (f.has(inSnapshot) || f.op == opRestore || f.op == opClone)
	}},
	{"restore-needs-room", commandWorks, func(f finding) bool {
		const noSpace, overQuota = "no space left on device", "disk quota exceeded"
		full := f.has(clusterFull) && f.says(noSpace)
		limited := f.has(nearQuota) && f.says(overQuota)
		return f.op == opRestore && (full || limited) && f.onlySays(noSpace, overQuota, "the copy is incomplete")
	}},
	{"user-cannot-restore", commandWorks, func(f finding) bool {
		refused := f.says("/home/.snap/before-restore-") && f.says("only the directory's owner may")
		return f.op == opRestore && f.has(othersSnapshot) && refused
	}},
	{"user-stops-mirror", commandWorks, func(f finding) bool {
		return f.op == opMirror && f.has(snapshotInMirror) && f.says("rmdir: directory not empty")
	}},
	{"late-reconnect-evicts", onlyVictims, func(f finding) bool {
		return f.says("evicted: it did not reconnect in time")
	}},
	{"file-limit-lifts-byte-limit", limitHolds, func(f finding) bool {
		return f.has(onlyFilesLimited)
	}},
}

// knownAs returns the name of the known failure that f is, or "".
func knownAs(f finding) string {
	for _, k := range knownFailures {
		if k.rule == f.rule && k.signature(f) {
			return k.name
		}
	}
	return ""
}
