package harness

import (
	"fmt"
	"strings"
)

// Path is the direction from one host to another. A nil host stands for all hosts.
type Path struct{ From, To *Node }

// Isolation lists the paths to and from h.
func Isolation(h *Node) []Path { return []Path{{From: h}, {To: h}} }

// Partition makes the bridge drop the IP packets on these paths and no others, in one step.
func (l *LAN) Partition(paths ...Path) {
	l.t.Helper()
	Need(l.t, "nft")
	var rules strings.Builder
	for _, p := range paths {
		if p.From != nil {
			fmt.Fprintf(&rules, "ip saddr %s ", p.From.IP)
		}
		if p.To != nil {
			fmt.Fprintf(&rules, "ip daddr %s ", p.To.IP)
		}
		rules.WriteString("drop; ")
	}
	l.bridge.Must(fmt.Sprintf(
		"nft 'flush ruleset; table bridge partition { chain forward { type filter hook forward priority 0; %s}; }'", &rules))
}

// Heal ends a partition.
func (l *LAN) Heal() { l.Partition() }
