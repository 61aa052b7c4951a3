// Package outages runs lockcert's outage checks on the peers, for docs/guides/conformance.md. The second
// mount runs in a network namespace of its own, whose packets the servers' namespace drops.
package outages

import (
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/capstan-fs/capstan/bench/internal/delaylink"
	"github.com/capstan-fs/capstan/bench/internal/rig"
	"github.com/capstan-fs/capstan/lockcert"
)

const (
	cut = `nft 'table ip outage {
		chain in { type filter hook input priority 0; ip saddr ` + delaylink.FarAddress + ` drop; }
		chain out { type filter hook output priority 0; ip daddr ` + delaylink.FarAddress + ` drop; }
	}'`
	heal = "nft delete table ip outage"
)

// WorkIfChild does not return in a process that lockcert has started as a worker.
func WorkIfChild() {
	if len(os.Args) == 3 && os.Args[1] == lockcert.Verb {
		rig.Must(lockcert.Worker(os.Args[2]))
		os.Exit(0)
	}
}

// Run is the sub-command. Each outage gets a new cluster, because a mount may not survive one.
func Run() {
	groups := flag.String("only", "outage,outage-failover", "the `groups` of checks")
	limit := flag.Duration("limit", lockcert.DefaultOutageLimit, "longest wait for the locks of the host that is cut off")
	lineup := rig.SetupLineup("capstan ceph moosefs")
	rig.Must(os.Setenv("STANDBYS", "1"))
	rig.Must(os.Setenv("MOUNTS", "mnt-a"))
	link := delaylink.New()
	var reports strings.Builder
	lineup.Alternate(func(i int, p rig.Peer) {
		for _, group := range rig.List(*groups) {
			rig.Scope(func() {
				p.Up()
				rig.Run(link.Far("env", "MOUNTS=mnt-b", "CLIENT_ADDRESS="+delaylink.FarAddress, p.Script, "remount", p.Dir)...)
				report := rig.Get(lockcert.Run(context.Background(), lockcert.Config{
					Dirs: []string{p.Dir + "/mnt-a", p.Dir + "/mnt-b"}, Only: []string{group}, Seed: 1, Progress: os.Stderr,
					Cut: cut, Heal: heal, Disturb: fmt.Sprintf("%q failover %q", p.Script, p.Dir), OutageLimit: *limit,
				}))
				fmt.Fprintf(&reports, "## %s: %s\n\n```text\n", lineup.Names[i], group)
				rig.Must(report.WriteMatrix(&reports))
				reports.WriteString("```\n\n")
			})
		}
	})
	lineup.Report(func(w io.Writer) error {
		_, err := io.WriteString(w, reports.String())
		return err
	})
}
