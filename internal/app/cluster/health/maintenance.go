package health

import (
	"context"
	"fmt"
	"time"

	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/base/printable"
	"github.com/capstan-fs/capstan/internal/shell/auth"
	"github.com/capstan-fs/capstan/monc"
	"github.com/capstan-fs/capstan/wire"
)

// addMaintenance warns of planned work, so that none is forgotten.
func (s *Status) addMaintenance(ctx context.Context, e *connect.Env, m *monc.Client) error {
	if id := auth.IdentityOf(e.Net); id != nil && id.Role == wire.RoleClient {
		return nil
	}
	rows, err := connect.Maintenance(ctx, m)
	for _, r := range rows {
		if !r.HeldUntil.IsZero() {
			s.warn(warn("SERVER_HELD", r.Server, fmt.Sprintf("`capstan server release %s` ends the hold earlier", printable.Word(r.Server)),
				"the data of %s stays in place until %s", r.Server, r.HeldUntil.Local().Format(time.DateTime+" MST")))
		}
		if r.MDSStopped {
			s.warn(warn("MDS_STOPPED", r.Server, fmt.Sprintf("`capstan server start-mds %s` starts it", printable.Word(r.Server)),
				"the MDS of %s was stopped by an administrator", r.Server))
		}
		if r.Retirement != "" {
			s.warn(warn("SERVER_RETIRING", r.Server, fmt.Sprintf("`capstan server retire %s` shows the progress and finishes it; --cancel keeps the server", printable.Word(r.Server)),
				"%s is being retired", r.Server))
		}
	}
	return err
}
