package connect

import (
	"context"
	"encoding/json"
	"errors"

	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/monc"
)

// Maintenance lists the planned work on servers. Monitors older than version 0.3.0 know of none.
func Maintenance(ctx context.Context, m *monc.Client) (rows []mon.MaintenanceRow, err error) {
	reply, err := MonCommand(ctx, m, "server", "maintenance")
	if refused, ok := errors.AsType[*mon.Refused](err); ok && refused.Errno == mon.EINVAL {
		return nil, nil
	}
	if err == nil {
		err = json.Unmarshal(reply, &rows)
	}
	return rows, err
}
