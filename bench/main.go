// Command bench runs the measurements of docs/performance.md. Each has a sub-command:
//
//	go run ./bench NAME [flags]
//
// To add one, write a function that declares its flags and calls rig.Setup or rig.Parse, and list
// it in commands. Package rig starts clusters and mounts, and removes them however the run ends.
package main

import (
	"flag"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/bench/internal/clients"
	"github.com/capstan-fs/capstan/bench/internal/databases"
	"github.com/capstan-fs/capstan/bench/internal/dataset"
	"github.com/capstan-fs/capstan/bench/internal/delaylink"
	"github.com/capstan-fs/capstan/bench/internal/encryption"
	"github.com/capstan-fs/capstan/bench/internal/erasure"
	"github.com/capstan-fs/capstan/bench/internal/figures"
	"github.com/capstan-fs/capstan/bench/internal/fsbench"
	"github.com/capstan-fs/capstan/bench/internal/latency"
	"github.com/capstan-fs/capstan/bench/internal/locks"
	"github.com/capstan-fs/capstan/bench/internal/mounts"
	"github.com/capstan-fs/capstan/bench/internal/osds"
	"github.com/capstan-fs/capstan/bench/internal/ranks"
	"github.com/capstan-fs/capstan/bench/internal/ranksim"
	"github.com/capstan-fs/capstan/bench/internal/rig"
	"github.com/capstan-fs/capstan/bench/internal/snapshots"
)

type command struct {
	usage, summary string // usage is the name and any arguments
	run            func()
}

var commands = []command{
	{"figures", "what the manual publishes; rewrites its tables and chart", figures.Run},
	{"compare", "fsbench on Capstan, other file systems and older revisions", fsbench.Compare},
	{"latency", "everyday programs and streams, with a delay between clients and servers", latency.Compare},
	{"databases", "commits a second of PostgreSQL and SQLite, beside other file systems and the local disk", databases.Compare},
	{"dataset", "a training job's shuffled reads, in batches and with open and read", dataset.Compare},
	{"warm", "warm stat, open and read, beside go-fuse's loopback", mounts.Warm},
	{"mountmem", "the memory of idle mounts", mounts.Memory},
	{"snapshots", "what snapshots, diffs and clones cost, and rm -r beside CephFS", snapshots.Run},
	{"locks", "file locks over 1, 2 and 4 mounts, beside CephFS", locks.Compare},
	{"clients", "the MDS's CPU time per create, by number of sessions", clients.Table},
	{"ranks", "creates and stats on 1, 2 and 4 ranks", ranks.Rates},
	{"ranksim", "simulated throughput of 1 to 128 ranks", ranksim.Run},
	{"osds", "object I/O beside a local file and rados bench", osds.Run},
	{"erasure", "space, speed and latency of a 4+2 pool, beside replicas and Ceph's", erasure.Run},
	{"encryption", "CPU and time of an encrypted cluster, beside one with TLS alone", encryption.Run},
	{"compression", "space and speed of pools with and without compression, beside BlueStore's zstd", erasure.RunCompression},
	{"fsbench", "the workloads of compare, on mounts that you provide", fsbench.Run},
	{"lockprobe DIR...", "lock hand-over and queue order, on mounts that you provide", locks.Probe},
	{"creates", "one row of clients, on a cluster that you provide", clients.Creates},
}

func main() {
	delaylink.RelayIfChild()
	if len(os.Args) < 2 || slices.Contains([]string{"help", "-h", "-help", "--help"}, os.Args[1]) {
		help(os.Stdout)
		return
	}
	name := os.Args[1]
	i := slices.IndexFunc(commands, func(c command) bool { return strings.Fields(c.usage)[0] == name })
	if i < 0 {
		fmt.Fprintf(os.Stderr, "bench: unknown measurement %q\n\n", name)
		help(os.Stderr)
		os.Exit(2)
	}
	c := commands[i]
	flag.CommandLine = flag.NewFlagSet(name, flag.ExitOnError)
	flag.CommandLine.Usage = func() {
		fmt.Fprintf(os.Stderr, "usage: go run ./bench %s [flags]%s\n\nMeasures: %s.\n\n", name, c.usage[len(name):], c.summary)
		flag.PrintDefaults()
	}
	rig.Main(c.run)
}

func help(w io.Writer) {
	text := "usage: go run ./bench NAME [flags]\n\n"
	for _, c := range commands {
		text += fmt.Sprintf("  %-18s %s\n", c.usage, c.summary)
	}
	rig.Get(io.WriteString(w, text+"\nNAME -help lists the flags. Measurements that mount need root.\n"))
}
