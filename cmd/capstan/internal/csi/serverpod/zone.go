package serverpod

import (
	"context"
	"fmt"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/cmd/capstan/internal/node"
	"github.com/capstan-fs/capstan/crush"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
)

// followZone moves the server to the zone that its node's label names. Pools with the failure domain auto
// then spread over zones by themselves. A node without the label stays where it is.
func (s *server) followZone(ctx context.Context, env *connect.Env) error {
	if s.ZoneLabel == "" {
		return nil
	}
	labels, err := s.api.NodeLabels(ctx, s.Name)
	if err != nil {
		return err
	}
	zone := labels[s.ZoneLabel]
	if zone == "" {
		return fmt.Errorf("node %s has no label %s, and so no zone", s.Name, s.ZoneLabel)
	}
	name, err := node.NameIn(s.Dir)
	if err != nil {
		return err
	}
	mons, err := env.DialMonitors(ctx)
	if err != nil {
		return err
	}
	defer mons.Close()
	own := osdsOf(mons.OSDMap(), name)
	if len(own) == 0 || zoneOf(mons.OSDMap(), int32(own[0])) == zone {
		return nil
	}
	s.Log.Info().Str("zone", zone).Msg("moving this server to its node's zone")
	_, err = connect.MonCommand(ctx, mons, "osd", "crush", "move", fmt.Sprint(int32(own[0])), "zone="+zone, "host="+name)
	return err
}

func zoneOf(m *clustermap.OSDMap, item int32) string {
	for b, has := m.Crush.Parent(item); has; b, has = m.Crush.Parent(b.ID) {
		if b.Type == crush.Zone {
			return b.Name
		}
	}
	return ""
}
