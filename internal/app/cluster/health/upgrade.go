package health

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/shell/adminc"
	"github.com/capstan-fs/capstan/internal/shell/auth"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/monc"
	"github.com/capstan-fs/capstan/wire"
)

// fetchUpgrade learns whether the monitors still keep to the formats of an older release.
func (s *Status) fetchUpgrade(ctx context.Context, e *connect.Env, m *monc.Client) error {
	if id := auth.IdentityOf(e.Net); id != nil && id.Role == wire.RoleClient {
		return nil
	}
	answer, err := connect.MonCommand(ctx, m, "status")
	if err != nil {
		return err
	}
	var status mon.Status
	err = json.Unmarshal(answer, &status)
	s.unfinalized = status.Unfinalized
	return err
}

// upgradeWarnings is silent until all daemons are upgraded, because a rolling upgrade waits for good health
// after each server.
func (s *Status) upgradeWarnings(ctx context.Context, c *adminc.Client) []Warning {
	if !s.unfinalized {
		return nil
	}
	daemons := c.DaemonVersions(ctx)
	if len(daemons) == 0 || slices.ContainsFunc(daemons, func(v adminc.Version) bool { return v.Level < wire.CurrentLevel }) {
		return nil
	}
	return []Warning{warn("UPGRADE_PENDING", "cluster", "",
		"all daemons are upgraded, but newer features, such as the protection against older disks, wait for the upgrade to be finalized")}
}
