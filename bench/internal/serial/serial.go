// Package serial measures the serial share of a mount: the CPU time in its busiest lock, and in its
// busiest goroutine, divided by that of the whole process. A share of 3 % lets a mount use about 33
// cores, which a small machine cannot show directly.
//
// It builds any version of capstan with an overlay of the Go runtime (probe/), starts a cluster,
// and runs threads on separate files. Each sync.Mutex counts by itself, and so does the write side
// of each sync.RWMutex. Time that a holder sleeps does not count. Neither do channels, atomics and
// the locks of the kernel and the runtime. The probe subtracts its own cost, but not the cache
// misses that it causes. It needs root and a 64-bit system.
package serial

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/capstan-fs/capstan/bench/internal/rig"
)

type options struct{ mib, files, small int }

// Run prints a row for each workload.
func Run() {
	tree := flag.String("tree", ".", "source `directory` of the version to measure")
	only := flag.String("only", "stream,meta,small", "groups of workloads")
	profiles := flag.String("profiles", "", "`directory` for a CPU profile of each workload")
	threads := rig.Count("threads", 32, "threads, each in a directory of its own")
	mib := rig.Count("mib", 12, "MiB that each thread streams")
	files := rig.Count("files", 400, "files that each thread creates and stats")
	small := rig.Count("small", 50, "files of 110 KB that each thread reads")
	top := rig.Count("top", 5, "locks and goroutines to name")
	secure := flag.Bool("secure", false, "use TLS")
	rig.Parse()
	var chosen []workload
	for _, name := range rig.List(*only) {
		group, ok := groups(options{*mib, *files, *small})[name]
		if !ok {
			rig.Failf("-only %s: the groups are stream, meta and small", name)
		}
		chosen = append(chosen, group...)
	}
	w := rig.Workspace{Dir: rig.TempDir("/var/tmp", "capstan-serial.")}
	w.Capstan = rig.Get(build(rig.Get(filepath.Abs(*tree)), w.Dir))
	cluster, socket := w.Up(fmt.Sprint("--secure=", *secure)), w.Path("probe.sock")
	table := tableHead
	for _, load := range chosen {
		if load.prepare != nil {
			rig.Scope(func() { rig.Must(rig.Get(inThreads(cluster.Mount(), *threads, load.prepare))()) })
		}
		profile := ""
		if *profiles != "" {
			name := strings.NewReplacer(",", "", " ", "-").Replace(load.name) + ".prof"
			profile = rig.Get(filepath.Abs(filepath.Join(*profiles, name)))
		}
		rig.Scope(func() {
			dir := rig.TempDir(w.Dir, "mnt")
			rig.Must(os.RemoveAll(socket))
			rig.Serve(dir, "env", "CAPSTAN_SERIAL="+socket, w.Capstan, "mount", "-f", "--conf", cluster.Conf, dir)
			if load.warm != nil {
				rig.Must(rig.Get(inThreads(dir, *threads, load.warm))())
			}
			r := rig.Get(measure(socket, profile, rig.Get(inThreads(dir, *threads, load.run))))
			fmt.Print(r.details(load.name, *top))
			table += r.row(load.name)
		})
	}
	fmt.Print("\n", table)
}
