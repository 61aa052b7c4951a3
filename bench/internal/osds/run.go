package osds

import (
	"flag"
	"fmt"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/bench/internal/rig"
)

// Run measures at replication 1 and 3, and CephFS's OSDs with rados bench.
func Run() {
	peers := flag.String("peers", "capstan", "capstan, ceph or both")
	total = rig.Count("mib", 512, "MiB of a large sequential row")
	span = flag.Duration("span", 3*time.Second, "time of a small row")
	rounds = rig.Count("rounds", 3, "rounds; the median counts")
	depth = rig.Count("depth", 16, "large operations in flight")
	writers = flag.String("writers", "1,16", "of small rows, comma separated")
	only = flag.String("only", "write,cold,warm,small", "rows, comma separated; reads need write, and cold drops the machine's page cache")
	alone = flag.Bool("alone", false, "pools without the local file, for a profile of them")
	asJSON = flag.Bool("json", false, "as JSON")
	rest := flag.Duration("rest", 0, "time that Capstan's OSDs rest before; in 45s they make room ready")
	w := rig.Setup()
	if *total < 4 || *span <= 0 {
		rig.Failf("-mib must be at least 4, and -span positive")
	}
	cpuacct = rig.CountCPU()
	w.Beside(*peers, func() {
		c := w.Up("--osd-size", "8GiB")
		c.Run("pool", "create", "r1", "size=1", "min_size=1", "pg_num=16")
		c.Run("pool", "create", "r3", "size=3", "pg_num=16")
		time.Sleep(*rest)
		measure(c.Conf, w.Dir)
	}, func(p rig.Peer) {
		p.Up()
		measureCeph(p.Dir + "/ceph.conf")
	})
}

func measureCeph(conf string) {
	for _, command := range []string{"create r1 16 16", "create r3 16 16", "set r1 size 1 --yes-i-really-mean-it"} {
		rig.Run(append([]string{"ceph", "-c", conf, "osd", "pool"}, strings.Fields(command)...)...)
	}
	for _, pool := range []string{"r1", "r3"} {
		row := func(kind string, spans int, args string) {
			if !wanted(kind) {
				return
			} else if kind == "cold" {
				dropCaches()
			}
			before, seconds := rig.Get(rig.GroupCPU(cpuacct)), spans*max(1, int(span.Seconds()))
			out := rig.Run(append([]string{"rados", "-c", conf, "-p", pool, "bench", fmt.Sprint(seconds)}, strings.Fields(args)...)...)
			cpu := rig.Get(rig.GroupCPU(cpuacct)) - before
			value := func(label string) float64 { return rig.Sum(rig.Numbers(`(?m)^`+label+`: *([\d.]+)`, out)) }
			fmt.Printf("%-70s %8.1f MiB/s %8.0f ops/s %8.0f us of CPU/op\n", "ceph pool "+pool+": "+args,
				value(`Bandwidth \(MB/sec\)`), value("Average IOPS"), cpu.Seconds()*1e6/value(`Total \w+ made`))
		}
		row("write", 3, "write -b 4M -t 16 --no-cleanup")
		row("cold", 3, "seq -t 16")
		row("warm", 3, "seq -t 16")
		row("small", 1, "write -b 4K -O 4M -t 1")
		row("small", 1, "write -b 4K -O 4M -t 16")
	}
}
