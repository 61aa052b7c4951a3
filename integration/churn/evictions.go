package churn

import (
	"regexp"
	"slices"
	"strings"
)

// evictionLine is what a rank logs. Its groups are the instance and the host. A mount's name has a
// path after the host, and a command's has none.
var evictionLine = regexp.MustCompile(`session (\S+) \((client\d+):/.*?\): evicted: .*`)

// evictions judges each evicted instance once, when a log first names it.
type evictions struct {
	victim string // the host whose mount may be evicted now
	seen   []string
}

func (e *evictions) excuse(host string) { e.victim = host }

// unexcused returns a finding for each new eviction of another mount than the victim.
func (e *evictions) unexcused(log string) (findings []finding) {
	for _, match := range evictionLine.FindAllStringSubmatch(log, -1) {
		line, instance, host := match[0], match[1], match[2]
		if slices.Contains(e.seen, instance) {
			continue
		}
		e.seen = append(e.seen, instance)
		if host != e.victim {
			findings = append(findings, finding{rule: onlyVictims, text: line})
		}
	}
	return findings
}

func (d *director) checkEvictions() {
	d.must(d.judge(d.evictions.unexcused(d.serverLogs())...))
}

func (d *director) serverLogs() string {
	var logs strings.Builder
	for _, s := range d.cluster.Servers {
		logs.WriteString(s.Log())
	}
	return logs.String()
}
