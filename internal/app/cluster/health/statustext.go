package health

import (
	"fmt"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/internal/app/cluster/report"
	"github.com/capstan-fs/capstan/internal/base/printable"
	"github.com/capstan-fs/capstan/internal/base/units"
)

// Text formats the status for a terminal.
func (s *Status) Text() string {
	var b strings.Builder
	printable.Writef(&b, "cluster  %s\n", s.Cluster)
	if len(s.Warnings) == 0 {
		b.WriteString("health   ok\n")
	}
	for _, w := range s.Warnings {
		printable.Writef(&b, "%-8s %s (%s)\n         → %s\n", map[string]string{sevWarn: "warning", sevError: "ERROR"}[w.Severity], w.What, w.Code, w.Do)
	}
	if len(s.Mons) > 0 {
		printable.Writef(&b, "mons     %s\n", monsText(s.Mons))
	}
	for _, r := range s.Ranks {
		if r.Name == "" {
			printable.Writef(&b, "rank %d   %s: nobody holds it\n", r.Rank, r.State)
			continue
		}
		printable.Writef(&b, "rank %d   %s %s at %s\n", r.Rank, r.State, r.Name, r.Addr)
		if r.Failover != nil {
			printable.Writef(&b, "         %s\n", r.Failover.text())
		}
	}
	if len(s.Standbys) > 0 {
		printable.Writef(&b, "standby  %s\n", strings.Join(s.Standbys, ", "))
	}
	for _, o := range s.OSDs {
		state := "up"
		if !o.Up {
			state = "DOWN"
		}
		if !o.In {
			state += ", out"
		}
		printable.Writef(&b, "%-8s %s at %s, %s of %s used", o.Name, state, o.Addr, report.Size(o.Used), report.Size(o.Total))
		if o.Host != "" {
			printable.Writef(&b, ", on %s", o.Host)
		}
		b.WriteByte('\n')
	}
	fmt.Fprintf(&b, "pgs      %d, %d clean", s.PGs.Total, s.PGs.Clean)
	if s.PGs.Stuck > 0 {
		fmt.Fprintf(&b, ", %d STUCK", s.PGs.Stuck)
	}
	if r := s.Recovery; r != nil {
		fmt.Fprintf(&b, "\nrecovery %d PGs with %d objects are being filled", r.PGs, r.Objects)
		if r.Missing > 0 { // 0: not compared yet, or all copied
			fmt.Fprintf(&b, ": %d are missing", r.Missing)
		}
		if r.PerSec > 0 {
			fmt.Fprintf(&b, ", %d a second, about %v to go", r.PerSec, units.Interval(time.Duration(r.ETA)*time.Second))
		}
	}
	for _, g := range s.Growing {
		printable.Writef(&b, "\ngrowing  pool %s has %d of %d PGs", g.Pool, g.PGNum, g.Target)
	}
	for _, c := range s.Coding {
		printable.Writef(&b, "\ncoding   %s", CodingText(c))
	}
	if s.Gone > 0 {
		fmt.Fprintf(&b, "\nremoving %d copies of objects of removed pools are left to delete", s.Gone)
	}
	if len(s.Here) > 0 {
		printable.Writef(&b, "\nhere     mounted at %s", strings.Join(s.Here, ", "))
	}
	fmt.Fprintf(&b, "\nmaps     osd %d, fs %d; %d instances fenced\n", s.OSDEpoch, s.FSEpoch, s.Fenced)
	b.WriteString("see      `capstan health`, which also asks each daemon and may find more\n")
	return b.String()
}
