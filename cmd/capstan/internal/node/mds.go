package node

import (
	"context"
	"os"
	"slices"

	"github.com/capstan-fs/capstan/internal/base/supervise"
	"github.com/capstan-fs/capstan/internal/shell/conf"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/monc"
)

// wantedMDS returns how many MDS daemons should run.
func (s *server) wantedMDS(mons *monc.Client) int {
	if !s.mdsAllowed {
		return 0
	}
	cluster, _ := mons.ClusterSettings()
	c, _ := s.env.Conf.WithCluster(cluster) // the daemons log the values that they ignore
	return c.MDSPerServer
}

// scaleMDS starts or stops MDS daemons until count of them run. Those with the highest numbers stop.
func (s *server) scaleMDS(count int) error {
	s.childMu.Lock()
	running := s.children["mds"]
	surplus := running[min(count, len(running)):]
	s.children["mds"] = slices.Clip(running[:len(running)-len(surplus)])
	s.childMu.Unlock()
	if len(running) == count {
		return nil
	}
	s.mdsCount.Store(int32(count))
	for n := len(running) + 1; n <= count; n++ {
		name := mon.MDSName(s.state.Name, n)
		s.start("mds", "mds."+name, func(context.Context) ([]string, error) {
			return s.command("mds", s.state.file("mds."+name), "--name", name), nil
		})
	}
	err := supervise.Stop(surplus...)
	// Tools would take a directory for a daemon that is down. It holds no data.
	for n := max(count, 1) + 1; n <= conf.MaxMDSPerServer && err == nil; n++ {
		err = os.RemoveAll(s.state.file("mds." + mon.MDSName(s.state.Name, n)))
	}
	return err
}
