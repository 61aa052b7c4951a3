package maintain

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
)

// StopMDS stops the MDS daemons of the servers, and waits until standbys serve their ranks. With
// downtime, it does not ask for standbys.
func (c *Cluster) StopMDS(ctx context.Context, servers []string, downtime bool) error {
	v, err := c.view(ctx, servers)
	if err != nil {
		return err
	}
	reasons, err := c.rankReasons(ctx, v)
	if err != nil {
		return err
	}
	if reasons != nil && !downtime {
		return fmt.Errorf("%s: start another MDS, or stop the file system with --all", reasonsText(reasons))
	}
	if err := c.Command(ctx, "stop-mds", servers); err != nil {
		return err
	}
	held := v.fs
	return c.await(ctx, func() (string, error) {
		v.fs = c.mons.FSMap()
		if name := v.runningMDS(); name != "" {
			return fmt.Sprintf("mds.%s is still running", name), nil
		}
		for _, r := range slices.Sorted(maps.Keys(held.Ranks)) {
			if state := v.fs.Ranks[r].State; !downtime && v.runs(held.Ranks[r].Daemon) && v.fs.Wanted(r) && state != clustermap.RankActive {
				return fmt.Sprintf("rank %d is in the state %v", r, state), nil
			}
		}
		return "", nil
	})
}

// runningMDS names an MDS of the servers that the monitors still list.
func (v view) runningMDS() string {
	var names []string
	for _, in := range v.fs.Ranks {
		if v.runs(in.Daemon) {
			names = append(names, in.Daemon.Name)
		}
	}
	for _, d := range v.fs.Standbys {
		if v.runs(d) {
			names = append(names, d.Name)
		}
	}
	if names == nil {
		return ""
	}
	return slices.Min(names)
}
