package churn

import (
	"fmt"
	"regexp"
	"time"

	"github.com/capstan-fs/capstan/integration/internal/differ"
	"github.com/capstan-fs/capstan/integration/internal/filetree"
)

// readStorm makes other mounts read the home anew after a pause, so that read replicas can serve them.
// The operations that follow then change what is published.
func readStorm(t *turn) error {
	if t.harm.Full || t.destroyed {
		return errSkipped
	}
	for _, dir := range t.home.tree.Paths(filetree.Entry.IsDir) { // this ends every cached listing
		name := dir + "/" + t.unique("s")
		if err := t.calls(differ.Step{Op: "mkdir", Path: name, Mode: 0o755}, differ.Step{Op: "rmdir", Path: name}); err != nil {
			return err
		}
	}
	time.Sleep(time.Second) // delegations end, and the directories count as unchanged
	for _, mount := range t.cluster.Clients {
		if mount == t.harm.Victim {
			continue
		}
		if err := t.checkHome(mount, finding{rule: sameTree}); err != nil {
			return err
		}
	}
	return nil
}

var spreadCounters = regexp.MustCompile(`(?m)^capstan_mds_(replica_\w+|balance_placed)_total.*$`)

// logSpread shows how much the present holders of the ranks have spread their load.
func (d *director) logSpread() {
	for _, rank := range d.cluster.AwaitHealthy().Ranks {
		metrics := d.cluster.Admin.Must(fmt.Sprint("capstan metrics ", rank.Name))
		d.logf("%v", spreadCounters.FindAllString(metrics, -1))
	}
}
