package figures

import (
	"fmt"
	"strings"

	"github.com/capstan-fs/capstan/bench/internal/fsbench"
	"github.com/capstan-fs/capstan/bench/internal/rig"
)

// The figures of single features: whole programs, datasets, encryption, compression, changes and migration.

// featurePart has one table, and says below it when that was measured.
func featurePart(name string, measure func(size sizes, out string) results, table func(results) string) part {
	write := func(r results) string { return table(r) + "\nMeasured on " + r.Date + ".\n" }
	return part{name: name, measure: measure, sections: []section{{"docs/performance.md", name, write}}}
}

var programs = []workload{
	{name: "run-tar", title: "`tar x`"},
	{name: "run-rsync", title: "`rsync -a`"},
	{name: "run-git-clone", title: "`git clone`"},
	{name: "run-git-status", title: "`git status`, cold"},
	{name: "run-imports", title: "Python's imports, cold"},
	{name: "run-c-build", title: "A C build, cold"},
}

func measurePrograms(size sizes, out string) results {
	r, installed := begin(size, peer{"capstan-tls", "plain mount", nil}, peer{"capstan-pod", "a pod's", nil},
		peer{"capstan-squash", "root squashed", nil}, moosefs, ceph)
	r.Peers = compare(installed, size, out+"/programs", onlyFlag(programs), "-rtt=200us")
	return r
}

func programTable(r results) string {
	millis := func(s fsbench.Summary) float64 {
		if s.Rate == 0 {
			return 0
		}
		return 1000 / s.Rate
	}
	titles := []string{"milliseconds"}
	for _, p := range r.Peers {
		titles = append(titles, p.Title)
	}
	table := tableHead(titles...)
	for _, w := range programs {
		cells := []string{w.title}
		for _, p := range r.Peers {
			cells = append(cells, figureCell(p.Workloads[w.name], millis))
		}
		table += tableRow(cells...)
	}
	return table
}

func measureDatasets(size sizes, out string) results {
	r, _ := begin(size)
	files := fmt.Sprint("-n=", 4*size.Files)
	r.Peers = compare([]peer{capstan}, size, out+"/datasets", files, "-only=dataset-*-package,dataset-*-threads")
	r.Peers = append(r.Peers, compare([]peer{capstan}, size, out+"/delayed", files, "-rtt=1ms",
		"-only=dataset-4k-package,dataset-110k-package,dataset-*-plain")...)
	return r
}

func datasetTable(r results) string {
	row := func(title string, run int, m metric, files, method string) string {
		all := r.Peers[run].Workloads
		batches, plain := m(all["dataset-"+files+"-package"]), m(all["dataset-"+files+"-"+method])
		return tableRow(title, number(batches, 3), number(plain, 3), ratioCell(batches/plain, plain > 0))
	}
	return tableHead("for one sample", "in batches", "open and read", "ratio") +
		row("CPU of all hosts in µs, 4 KiB cached; against 32 threads", 0, cpuMicros, "4k-cached", "threads") +
		row("the same, 4 KiB cold", 0, cpuMicros, "4k", "threads") +
		row("the same, 110 KB cold", 0, cpuMicros, "110k", "threads") +
		row("samples a second at 1 ms of delay, 4 KiB cold; against one thread", 1, rate, "4k", "plain") +
		row("the same, 110 KB cold", 1, rate, "110k", "plain")
}

var encryptedWorkloads = workloadsWhere(func(w workload) bool {
	return strings.HasPrefix(w.name, "seq-") || w.name == "fsync-append-4k" || w.name == "create-empty"
})

func measureEncryption(size sizes, out string) results {
	r, installed := begin(size, peer{name: "capstan-encrypted"}, peer{name: "capstan-tls"})
	r.Peers = compare(installed, size, out+"/encryption", onlyFlag(encryptedWorkloads))
	return r
}

func encryptionTable(r results) string {
	table := tableHead("workload", "rate", "CPU time of all hosts")
	for _, w := range encryptedWorkloads {
		table += tableRow(w.title, ratioCell(r.ratio(r.Peers[1], w.name, rate)), ratioCell(r.ratio(r.Peers[1], w.name, cpuMicros)))
	}
	return table
}

// measureCompression needs one round, since space does not vary.
func measureCompression(size sizes, out string) results {
	r, installed := begin(size, peer{"capstan", "replicas", nil}, peer{"capstan-zstd", "compressed", nil}, peer{"capstan-ec", "4+2", nil},
		peer{"capstan-ec-zstd", "4+2 compressed", nil}, peer{"ceph-zstd", "Ceph with zstd", ceph.versionCommand})
	r.Peers = compare(installed, size, out+"/compression", "-only=stored-*-write", "-rounds=1", fmt.Sprint("-big=", size.BigMiB/2))
	return r
}

func compressionTable(r results) string {
	space := func(s fsbench.Summary) float64 { return s.Space }
	table := tableHead("pool", "text", "random bytes")
	for _, p := range r.Peers {
		table += tableRow(p.Title, figureCell(p.Workloads["stored-text-write"], space), figureCell(p.Workloads["stored-random-write"], space))
	}
	return table
}

func measureChanges(size sizes, _ string) results {
	r, _ := begin(size)
	r.Changes = runAloud(rig.Self, "changes", fmt.Sprint("-n=", 5*size.Files), fmt.Sprint("-rounds=", size.Trials),
		fmt.Sprint("-mounts=", size.Files/20))
	return r
}

func measureMigration(size sizes, _ string) results {
	r, _ := begin(size)
	r.Migration = runAloud(rig.Self, "migration", fmt.Sprint("-n=", 5*size.Files), fmt.Sprint("-rounds=", size.Trials))
	return r
}
