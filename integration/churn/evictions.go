package churn

import (
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/capstan-fs/capstan/integration/internal/site"
)

// evictionLine is what a rank logs. Its groups are the instance, and a name such as "client1:/mnt pid 7".
var evictionLine = regexp.MustCompile(`session (\S+) \((.*?)\): evicted: .*`)

// evictions judges each evicted instance once, when a log first names it.
type evictions struct {
	victim string   // the host whose mount may be evicted now
	pids   []int    // of its processes when the fault began
	killed []string // the pids of earlier victims that died, whose eviction may come late
	seen   []string
}

// excuse begins a fault on a host.
func (e *evictions) excuse(host string, pids []int) { e.victim, e.pids = host, pids }

// endExcuse is given the processes that the victim has now.
func (e *evictions) endExcuse(alive []int) {
	for _, pid := range e.pids {
		if !slices.Contains(alive, pid) {
			e.killed = append(e.killed, strconv.Itoa(pid))
		}
	}
	e.victim, e.pids = "", nil
}

// unexcused returns a finding for each new eviction of another mount than the victim.
func (e *evictions) unexcused(log string) (findings []finding) {
	for _, match := range evictionLine.FindAllStringSubmatch(log, -1) {
		line, instance, name := match[0], match[1], match[2]
		if slices.Contains(e.seen, instance) {
			continue
		}
		e.seen = append(e.seen, instance)
		place, pid, _ := strings.Cut(name, " pid ")
		host, program, _ := strings.Cut(place, ":")
		isCommand := program == "snap" // one that ends during a failover cannot close its session
		isVictim := host == site.Guest || e.victim != "" && host == e.victim || slices.Contains(e.killed, pid)
		// A new rank fences a mount that is 3 s late, as on a busy machine. The model excuses no loss for that.
		isLate := strings.Contains(line, "it did not reconnect in time")
		if !isCommand && !isVictim && !isLate {
			findings = append(findings, finding{rule: onlyVictims, text: line})
		}
	}
	return findings
}

func (w *world) checkEvictions() {
	w.alone(func() { w.must(w.judgeEvictions()) })
}

// judgeEvictions reads the ranks' logs. The gate must be locked.
func (w *world) judgeEvictions() error { return w.judge(w.evictions.unexcused(w.serverLogs())...) }

func (w *world) serverLogs() string {
	var logs strings.Builder
	for _, s := range w.cluster.Servers {
		logs.WriteString(s.Log())
	}
	return logs.String()
}
