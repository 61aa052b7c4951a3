package osds

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"strings"

	"github.com/capstan-fs/capstan/bench/internal/rig"
)

// Lock measures the CPU time for which a read of 110 KB holds an OSD's lock. It builds
// osd/server/lockbench_test.go into an older revision and the working tree, and alternates.
func Lock() {
	base := flag.String("base", "a594c16", "the older `revision`")
	rounds := rig.Count("rounds", 5, "rounds; the median counts")
	reads := rig.Count("reads", 20000, "reads in each round")
	rig.Parse()
	const server, benchmark = "/osd/server/server.go", "/osd/server/lockbench_test.go"
	tmp := rig.TempDir("", "capstan-osdlock.")
	rig.Checkout(*base, tmp+"/tree")
	for name, tree := range map[string]string{"base": tmp + "/tree", "new": rig.Source()} {
		// An overlay replaces the type of the lock, without changing the tree.
		stem := tmp + "/" + name
		timed := strings.Replace(rig.Read(tree+server), "sync.Mutex // the core's lock", "timedMutex", 1)
		overlay := map[string]map[string]string{"Replace": {tree + server: stem + ".go", tree + benchmark: rig.Source() + benchmark}}
		rig.Must(os.WriteFile(stem+".go", []byte(timed), 0o644))
		rig.Must(os.WriteFile(stem+".json", rig.Get(json.Marshal(overlay)), 0o644))
		rig.Run("go", "test", "-C", tree, "-vet=off", "-c", "-tags", "osdlock", "-overlay", stem+".json", "-o", stem+".test", "./osd/server")
	}
	var all string
	for range *rounds {
		for _, name := range []string{"base", "new"} {
			out, err := rig.Try(tmp+"/"+name+".test", "-test.run=^$", "-test.bench=Lock", fmt.Sprintf("-test.benchtime=%dx", *reads))
			if err != nil {
				rig.Failf("%w\n%s", err, out)
			}
			for line := range strings.Lines(out) {
				if rest, ok := strings.CutPrefix(line, "BenchmarkLock/"); ok {
					fmt.Print(name, " ", rest)
					all += name + " " + rest
				}
			}
		}
	}
	for _, load := range []string{"readers", "batches"} {
		ns := func(name string) float64 {
			return rig.LowMedian(rig.Numbers(`(?m)^`+name+" "+load+`.*\s([\d.]+) locked-ns`, all))
		}
		fmt.Printf("%s: the lock allows %.0f reads a second in %s and %.0f now, %.1f times as many\n",
			load, 1e9/ns("base"), *base, 1e9/ns("new"), ns("base")/ns("new"))
	}
}
