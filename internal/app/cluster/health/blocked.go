package health

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/internal/app/cluster/report"
	"github.com/capstan-fs/capstan/internal/app/cluster/why"
	"github.com/capstan-fs/capstan/internal/shell/adminc"
)

// Ages of an unfinished operation.
const (
	delayedAfter = 2 * time.Second // checks that need a session are left out
	waitingAfter = 5 * time.Second
	blockedAfter = 10 * time.Second
)

// maxCulprits bounds the warnings of each of BLOCKED and DAEMON_SILENT.
const maxCulprits = 10

// withBlocked adds a warning for each cause. It replaces the SLOW_OPS of the cause and its victims.
func withBlocked(warnings []Warning, causes []why.Cause) []Warning {
	var blocked []Warning
	involved := map[string]bool{}
	for _, c := range causes {
		w := warn("BLOCKED", c.Party, c.Do, "%s; the oldest wait has lasted %s (%s: %s)", c.What, report.Millis(c.Oldest.SinceMs), c.Oldest.At, c.Oldest.What)
		if len(c.Victims) > 0 {
			w.What += "; it holds up " + firstFew(c.Victims)
		}
		blocked = append(blocked, w)
		involved[c.Party] = true
		for _, victim := range c.Victims {
			involved[victim] = true
		}
	}
	warnings = slices.DeleteFunc(warnings, func(w Warning) bool { return w.Code == "SLOW_OPS" && involved[w.Subject] })
	return append(warnings, firstCulprits(blocked)...)
}

func waitingWarnings(stalls why.Stalls) (out []Warning) {
	for daemon, w := range stalls.Requests {
		if w.SinceMs > waitingAfter.Milliseconds() {
			out = append(out, warn("WAITING", daemon, "", "%s has waited for %s: %s", w.What, report.Millis(w.SinceMs), strings.Join(w.For, "; ")))
		}
	}
	return out
}

// silenceWarnings names the daemons that should run and have left a question unanswered.
func silenceWarnings(c *adminc.Client, daemons []string, stalls why.Stalls) (out []Warning) {
	addrs := c.Maps().Addrs()
	for _, name := range daemons {
		if err := c.Silence.Of(name); err != nil && addrs[name] != "" {
			cause := stalls.Silent(name, err)
			out = append(out, warn("DAEMON_SILENT", name, cause.Do, "%s", cause.What))
		}
	}
	return firstCulprits(out)
}

func firstCulprits(list []Warning) []Warning {
	if more := len(list) - maxCulprits; more > 0 {
		list = list[:maxCulprits]
		list[maxCulprits-1].What += fmt.Sprintf("; `capstan why` shows %d more", more)
	}
	return list
}

// NoSession is the warning of a check that has waited in vain to become a client.
func NoSession(waited time.Duration) Warning {
	return warn("BLOCKED", "rank 0", "", "a new client on this host got no session within %v", waited)
}
