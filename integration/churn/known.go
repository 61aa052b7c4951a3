package churn

// knownFailure is a fault of the product that is not fixed yet. Its signature must accept no other
// fault. The change that fixes it removes it from here and from docs/internals/churn.md.
type knownFailure struct {
	name      string
	rule      rule
	signature func(finding) bool
}

var knownFailures = []knownFailure{
	{"user-cannot-restore", commandWorks, func(f finding) bool {
		refused := f.says("/home/.snap/before-restore-") && f.says("only the directory's owner may")
		return f.op == opRestore && f.has(othersSnapshot) && refused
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
