package ranksim

import (
	"fmt"
	"runtime"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/bench/internal/rig"
	"github.com/capstan-fs/capstan/sim/ranksim"
)

// balance prints what the balancer brings, and costs: creates by clients that are spread evenly over the ranks,
// nothing pinned, and by clients that all begin in one uneven tree on rank 0. It looks every quarter of a second
// instead of every second, so that a run is short.
func balance(p ranksim.Params, counts []int, only string) {
	loads := []load{
		{"uniform", ranksim.Load{Clients: 2, Window: 8, Free: true, Span: int64(5 * time.Second)}},
		{"skewed tree", ranksim.Load{Clients: 4, Window: 8, Free: true, Skewed: true, Span: int64(5 * time.Second)}},
		{"skewed tree, after 15 s", ranksim.Load{Clients: 4, Window: 8, Free: true, Skewed: true, Warm: int64(15 * time.Second), Span: int64(2 * time.Second)}},
	}
	p.BalanceNs = int64(250 * time.Millisecond)
	fmt.Printf("\n| load | ranks | creates/s, balancer off | on | of off | directories moved |\n|---|---|---|---|---|---|\n")
	for _, l := range loads {
		if !strings.Contains(l.name, only) {
			continue
		}
		for _, n := range counts {
			var rate [2]float64
			var moves uint64
			for i := range rate {
				p.Balance = i == 1
				r, err := ranksim.Run(n, p, l.l)
				rig.Must(err)
				rate[i], moves = r.Rate, r.Moves
				runtime.GC()
			}
			fmt.Printf("| %s | %d | %.0f | %.0f | %.0f %% | %d |\n", l.name, n, rate[0], rate[1], 100*rate[1]/rate[0], moves)
		}
	}
}
