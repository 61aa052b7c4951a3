// Package migration measures `capstan migrate` against `capstan copy --verify`.
package migration

import (
	"fmt"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/bench/internal/rig"
)

const largeFiles = 4

type bench struct {
	cluster rig.Cluster
	mount   string
}

// Run prints a table in Markdown.
func Run() {
	big := rig.Count("big", 128, "MiB of each of four large files")
	files := rig.Count("n", 10000, "small files; the second run has ten times as many")
	rounds := rig.Count("rounds", 5, "of the rate")
	b := bench{cluster: rig.Setup().Up("--secure", "--osd-size", "8GiB")}
	b.mount, _ = b.cluster.MountForeground()
	b.cluster.Run("pool", "create", "other", "pg_num=32")
	b.cluster.Run("fs", "add-data-pool", "other")
	ratio := b.relativeRate(*big, *rounds)
	few, _ := b.smallFiles(*files)
	many, rate := b.smallFiles(10 * *files)
	fmt.Println("| measure | result |\n|---|--:|")
	fmt.Printf("| Rate for files of %d MiB, against `capstan copy --verify` into that pool | %.2f |\n", *big, ratio)
	fmt.Printf("| Files of 4 KiB moved in a second | %.0f |\n", rate)
	fmt.Printf("| Peak memory of the command for %d such files | %d MiB |\n", *files, few>>20)
	fmt.Printf("| The same for %d files | %d MiB |\n", 10**files, many>>20)
}

// relativeRate alternates between the two commands, and returns the median ratio of their rates.
func (b bench) relativeRate(mib, rounds int) float64 {
	from, to := b.mount+"/large", b.mount+"/copies"
	rig.Must(os.Mkdir(from, 0o755))
	rig.Must(os.Mkdir(to, 0o755))
	rig.Await(time.Minute, func() error { return syscall.Setxattr(to, "ceph.dir.layout.pool", []byte("other"), 0) })
	for i := range largeFiles {
		rig.Run("dd", "if=/dev/urandom", fmt.Sprint("of=", from, "/", i), "bs=1M", fmt.Sprint("count=", mib), "conv=fsync")
	}
	commands := map[string]func() time.Duration{
		"migrate": func() time.Duration {
			took := b.timed("migrate", from, "--pool", "other", "--conf", b.cluster.Conf)
			b.cluster.Run("migrate", from, "--pool", "data")
			return took
		},
		"copy": func() (took time.Duration) {
			rig.Scope(func() {
				cold, _ := b.cluster.MountForeground()
				took = b.timed("copy", "--verify", cold+"/large", cold+"/copies/large")
			})
			rig.Must(os.RemoveAll(to + "/large"))
			return took
		},
	}
	var ratios []float64
	for round, order := 0, []string{"migrate", "copy"}; round < rounds; round++ {
		took := map[string]time.Duration{}
		for _, name := range order {
			time.Sleep(2 * time.Second) // the last command's objects are removed meanwhile
			took[name] = commands[name]()
		}
		fmt.Fprintln(os.Stderr, took)
		slices.Reverse(order)
		ratios = append(ratios, took["copy"].Seconds()/took["migrate"].Seconds())
	}
	return rig.Median(ratios)
}

func (b bench) timed(args ...string) time.Duration {
	began := time.Now()
	rig.Run(append([]string{b.cluster.Capstan}, args...)...)
	return time.Since(began)
}

// smallFiles returns the peak memory of a migration in bytes, and its files per second.
func (b bench) smallFiles(n int) (memory int64, rate float64) {
	const perDirectory = 1000
	top := fmt.Sprint("/small", n)
	rig.Scope(func() {
		writer, _ := b.cluster.MountForeground()
		for i := range n {
			dir := fmt.Sprint(writer, top, "/", i/perDirectory)
			if i%perDirectory == 0 {
				rig.Must(os.MkdirAll(dir, 0o755))
			}
			rig.Must(os.WriteFile(fmt.Sprint(dir, "/", i), make([]byte, 4096), 0o644))
		}
	})
	cmd := rig.Command(b.cluster.Capstan, "migrate", "--direct", top, "--pool", "other", "--json", "--quiet", "--conf", b.cluster.Conf)
	cmd.Stdout = nil
	summary := string(rig.Get(cmd.Output()))
	if moved := rig.Numbers(`"moved":(\d+)`, summary)[0]; int(moved) != n {
		rig.Failf("not all %d files have moved: %s", n, summary)
	}
	usage, known := cmd.ProcessState.SysUsage().(*syscall.Rusage)
	if !known {
		rig.Failf("the system does not report the command's memory")
	}
	return usage.Maxrss << 10, float64(n) / rig.Numbers(`"seconds":([\d.]+)`, summary)[0]
}
