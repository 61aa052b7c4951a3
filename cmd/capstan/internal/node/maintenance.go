package node

import (
	"context"
	"errors"
	"slices"

	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/monc"
)

// errRetired ends a server that `capstan server retire` has drained.
var errRetired = errors.New("this server is retired")

// obey starts or stops the MDS as the monitors' record of this server says. The monitors begin an
// epoch of the MonMap when there is something to do.
func (s *server) obey(ctx context.Context, mons *monc.Client) error {
	rows, err := connect.Maintenance(ctx, mons)
	if err != nil {
		return err
	}
	var own mon.MaintenanceRow
	if i := slices.IndexFunc(rows, func(r mon.MaintenanceRow) bool { return r.Server == s.state.Name }); i >= 0 {
		own = rows[i]
	}
	if own.Retirement == mon.RetirementStopping {
		return errRetired
	}
	s.mdsAllowed = !own.MDSStopped
	if own.MDSStopped {
		s.env.Log.Info().Msg("no MDS runs here until `capstan server start-mds`")
	}
	return s.scaleMDS(s.wantedMDS(mons))
}
