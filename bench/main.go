package main

import (
	"flag"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/bench/internal/clients"
	"github.com/capstan-fs/capstan/bench/internal/delaylink"
	"github.com/capstan-fs/capstan/bench/internal/figures"
	"github.com/capstan-fs/capstan/bench/internal/fsbench"
	"github.com/capstan-fs/capstan/bench/internal/locks"
	"github.com/capstan-fs/capstan/bench/internal/migration"
	"github.com/capstan-fs/capstan/bench/internal/outages"
	"github.com/capstan-fs/capstan/bench/internal/ranks"
	"github.com/capstan-fs/capstan/bench/internal/ranksim"
	"github.com/capstan-fs/capstan/bench/internal/rig"
	"github.com/capstan-fs/capstan/bench/internal/watching"
)

type command struct {
	usage, summary string // usage is the name and any arguments
	run            func()
}

var commands = []command{
	{"figures", "what the manual publishes; rewrites its tables and chart", figures.Run},
	{"compare", "fsbench on Capstan, other file systems and older revisions", fsbench.Compare},
	{"clients", "the MDS's CPU time per create, by number of sessions", clients.Table},
	{"ranks", "slowed ranks with ideal pins, and with the balancer", ranks.Run},
	{"changes", "watches and the audit log; needs inotifywait", watching.Run},
	{"migration", "capstan migrate against capstan copy --verify, and its memory", migration.Run},
	{"outages", "lockcert's outage checks on Capstan and other file systems", outages.Run},
	{"ranksim", "simulated throughput of 1 to 128 ranks", ranksim.Run},
	{"fsbench", "the workloads of compare, on mounts that you provide", fsbench.Run},
	{"lockprobe DIR...", "lock hand-over and queue order, on mounts that you provide", locks.Probe},
	{"creates", "one row of clients, on a cluster that you provide", clients.Creates},
	preset("warm", "capstan loopback", "-only=*-warm"),
	preset("locks", "capstan", "-only=*-pingpong"),
	preset("latency", "capstan", "-rtt=1ms"),
	preset("programs", "capstan-tls capstan-pod capstan-squash", "-only=run-* -rtt=200us"),
	preset("dataset", "capstan", "-only=dataset-* -n=16384"),
	preset("encryption", "capstan-encrypted capstan-tls",
		"-only=seq-write,seq-read-cold,fsync-*,create-empty,stat-cold,rename-same-dir,unlink -big=512 -n=5000 -cap=1m"),
	preset("erasure", "capstan-ec capstan ceph-ec", "-only=stored-text-* -mbs=25 -procs=4 -big=512 -cap=30s"),
	preset("compression", "capstan capstan-zstd capstan-ec capstan-ec-zstd ceph-zstd", "-only=stored-* -mbs=10 -procs=4 -big=96 -cap=30s"),
}

// preset is a short name for compare with some flags. Those of the command line override them.
func preset(name, peers, flags string) command {
	return command{name, fmt.Sprintf("compare -peers=%q %s", peers, flags), func() {
		os.Args = slices.Concat(os.Args[:2], []string{"-peers", peers}, strings.Fields(flags), os.Args[2:])
		fsbench.Compare()
	}}
}

func main() {
	delaylink.RelayIfChild()
	outages.WorkIfChild()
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
