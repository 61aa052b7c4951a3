package churn

// knownFailure is a fault of the product that is not fixed yet. Its signature must accept no other
// fault. The change that fixes it removes it from here and from the changelog.
type knownFailure struct {
	name      string
	rule      rule
	signature func(finding) bool
}

var knownFailures []knownFailure

// knownAs returns the name of the known failure that f is, or "".
func knownAs(f finding) string {
	for _, k := range knownFailures {
		if k.rule == f.rule && k.signature(f) {
			return k.name
		}
	}
	return ""
}
