package harness

import (
	"fmt"
	"strings"
)

// Path is the direction from one host to another. A nil host stands for all hosts.
type Path struct {
	From, To *Node
	Only     string // an nftables match for some of its packets
}

// String is the path as an nftables match.
func (p Path) String() (match string) {
	if p.From != nil {
		match += "ip saddr " + p.From.IP + " "
	}
	if p.To != nil {
		match += "ip daddr " + p.To.IP + " "
	}
	return match + p.Only
}

// Isolation lists the paths to and from h.
func Isolation(h *Node) []Path { return []Path{{From: h}, {To: h}} }

// Partition makes the bridge drop the IP packets on these paths and no others, in one step.
func (l *LAN) Partition(paths ...Path) {
	l.t.Helper()
	Need(l.t, "nft")
	var rules strings.Builder
	for _, p := range paths {
		fmt.Fprintf(&rules, "%v drop; ", p)
	}
	l.bridge.Must(fmt.Sprintf(
		"nft 'flush ruleset; table bridge partition { chain forward { type filter hook forward priority 0; %s}; }'", &rules))
}

// Heal ends a partition.
func (l *LAN) Heal() { l.Partition() }

// Loss is a Path.Only for a random share of the packets.
func Loss(percent int) string { return fmt.Sprint("numgen random mod 100 < ", percent) }

// LimitPort gives the switch's port towards the host a rate and a queue, in the words of tc-tbf(8).
func (h *Node) LimitPort(limits string) (unlimit func()) {
	h.lan.bridge.Must("tc qdisc add dev " + h.port + " root tbf " + limits)
	return func() { h.lan.bridge.Must("tc qdisc del dev " + h.port + " root") }
}
