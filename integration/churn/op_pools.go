package churn

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/capstan-fs/capstan/integration/internal/filetree"
	"github.com/capstan-fs/capstan/integration/internal/site"
)

var movedFiles = regexp.MustCompile(`(?m)^moved ([0-9]+) of `)

// movePool moves a directory to one of the pools, or all homes while their workers go on. The model does
// not change.
func movePool(t *turn) error {
	dir, err := t.some(t.home.tree, filetree.Entry.IsDir)
	if err != nil {
		return err
	}
	path := t.inHome(dir)
	if t.oneIn(3) {
		path = t.abs(homesDir)
	}
	output, ok, err := t.capstan("migrate %s --pool %s", path, pick(t.rng, "data", thinPool))
	switch {
	case err != nil:
		return err
	case ok:
	case noCluster.MatchString(output), t.harm.Full && strings.Contains(output, "is too full"):
	default:
		return t.report(finding{rule: commandWorks, text: output})
	}
	if moved := movedFiles.FindStringSubmatch(output); moved != nil && moved[1] != "0" {
		t.operations.add("move-pool with files")
	}
	return t.checkHome(t.soundMount(), finding{rule: sameTree})
}

// restorePools moves each home back to its pool, and waits until no file has two copies. From then on, fsck
// reports any object that a move has left behind.
func (d *director) restorePools() {
	for _, h := range d.homes {
		pool := "data"
		if h.thin {
			pool = thinPool
		}
		d.cluster.Admin.Must(fmt.Sprintf("capstan migrate --direct /%s --pool %s", h.dir(), pool))
	}
	for _, rank := range d.cluster.AwaitHealthy().Ranks {
		site.AwaitSuccess(d.t, d.cluster.Admin, fmt.Sprintf(`capstan metrics %s | grep '^capstan_mds_files_moving.* 0$'`, rank.Name))
	}
}
