// Package ranksim prints how throughput grows from 1 to 128 ranks in the simulator (sim/ranksim): real
// rank cores whose steps are timed on this processor first, one virtual processor each.
package ranksim

import (
	"flag"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/bench/internal/rig"
	"github.com/capstan-fs/capstan/sim/ranksim"
)

// load is a column of the table.
type load struct {
	name string
	l    ranksim.Load
}

// Each begins to count when it runs evenly: the first new files have been idle for a second, which costs a rank a word about
// each; clients of one directory have learned who has its names; of a load that starts on one idle rank, the balancer
// has looked ten times.
var loads = []load{
	{"creates, a directory for each client", ranksim.Load{Clients: 2, Window: 8, Warm: int64(1300 * time.Millisecond)}},
	{"stats, the same", ranksim.Load{Clients: 2, Window: 8, Warm: int64(100 * time.Millisecond), Stat: true}},
	{"creates, one shared directory", ranksim.Load{Clients: 2, Window: 8, Warm: int64(1300 * time.Millisecond), Shared: true, Parts: true}},
	{"stats, the same directory", ranksim.Load{Clients: 2, Window: 8, Warm: int64(400 * time.Millisecond), Shared: true, Parts: true, Stat: true}},
	{"creates, an uneven tree and the balancer", ranksim.Load{Clients: 2, Window: 8, Warm: 10 * balanceNs, Free: true, Skewed: true}},
	{"creates, a new job and the balancer", ranksim.Load{Clients: 2, Window: 8, Warm: 10 * balanceNs, Free: true, Job: true}},
}

// balanceNs is a fifth of the default, since a longer warm-up would create millions of files.
const balanceNs = int64(200 * time.Millisecond)

// params are those of a column.
func (l *load) params(p ranksim.Params) ranksim.Params {
	if l.l.Free {
		p.Balance, p.BalanceNs = true, balanceNs
	}
	return p
}

// Run is the sub-command ranksim.
func Run() {
	ranks := flag.String("ranks", "1,2,4,8,16,32,64,128", "how many ranks, the first is what the others are measured by")
	span := flag.Duration("span", 300*time.Millisecond, "virtual time that is counted")
	frame := flag.Duration("frame", 15*time.Microsecond, "what the daemon around the core spends on a message, in CPU")
	svg := flag.String("svg", "", "a plot")
	only := flag.String("only", "", "only loads with this in their names")
	onoff := flag.Bool("balance", false, "print what the balancer brings instead, for uniform and skewed loads (-ranks 2,4,8 will do)")
	costs := flag.Bool("costs", false, "print what the steps cost")
	looks := rig.Count("looks", 10, "`intervals` that the balancer gets before a load is counted")
	rig.Parse()
	debug.SetGCPercent(400)
	loads := slices.DeleteFunc(slices.Clone(loads), func(l load) bool { return !*onoff && !strings.Contains(l.name, *only) })
	var counts []int
	for _, f := range strings.Split(*ranks, ",") {
		n, err := strconv.Atoi(f)
		rig.Must(err)
		counts = append(counts, n)
	}
	p := ranksim.Defaults()
	p.Frame = frame.Nanoseconds()
	p.Costs = measure(p, loads)
	if *costs {
		fmt.Print(p.Costs)
	}
	if *onoff {
		balance(p, counts, *only)
		return
	}
	var points []point
	for _, l := range loads {
		if l.l.Free {
			l.l.Warm = int64(*looks) * balanceNs
		}
		one := 0.0
		for _, n := range counts {
			l.l.Span = span.Nanoseconds() * int64(max(1, 8/n)) // a few hundred operations would be too few
			r, err := ranksim.Run(n, l.params(p), l.l)
			rig.Must(err)
			if one == 0 {
				one = r.Rate / float64(n)
			}
			fmt.Fprintf(os.Stderr, "%s, %d ranks: %.0f/s, the busiest works %.0f %%, all %.0f %%, %.2f steps each, %d moves\n",
				l.name, n, r.Rate, 100*r.Busiest, 100*r.Mean, r.Steps, r.Moves)
			points = append(points, point{l.name, n, r.Rate, r.Rate / one / float64(n)})
			runtime.GC()
		}
	}
	fmt.Print(table(points, counts))
	if *svg != "" {
		rig.Must(os.WriteFile(*svg, []byte(draw(points)), 0o644))
	}
}

// table has a row for each number of ranks, and for each load what they do a second and how much that is of as many single ones.
func table(points []point, counts []int) string {
	var b strings.Builder
	head, line := "| ranks |", "|---|"
	for _, p := range points {
		if p.ranks == counts[0] {
			head, line = head+" "+p.load+" |", line+"---|"
		}
	}
	fmt.Fprintf(&b, "%s\n%s\n", head, line)
	for _, n := range counts {
		fmt.Fprintf(&b, "| %d |", n)
		for _, p := range points {
			switch {
			case p.ranks != n:
			case n == counts[0]:
				fmt.Fprintf(&b, " %.0f |", p.rate)
			default:
				fmt.Fprintf(&b, " %.0f (%.0f %%) |", p.rate, 100*p.share)
			}
		}
		b.WriteString("\n")
	}
	return b.String()
}

// measure times the steps of each load on one rank and on three.
func measure(p ranksim.Params, loads []load) *ranksim.Costs {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	p.Costs = ranksim.NewCosts()
	for _, l := range loads {
		for _, n := range []int{1, 3} {
			l.l.Warm, l.l.Span = int64(100*time.Millisecond), int64(1500*time.Millisecond)
			_, err := ranksim.Run(n, l.params(p), l.l)
			rig.Must(err)
		}
	}
	p.Costs.Fix()
	return p.Costs
}
