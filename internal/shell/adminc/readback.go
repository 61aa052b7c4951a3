package adminc

import (
	"context"
	"fmt"

	"github.com/capstan-fs/capstan/wire"
)

// ReadBack has the PGs that have left an OSD read their new copies. It says why the old ones are still
// needed, or returns "". An OSD that is down, or older than 0.6.0, is not waited for.
func (c *Client) ReadBack(ctx context.Context, id wire.OSDID) (waitsFor string) {
	if m := c.Maps().OSD; m != nil && !m.OSDs[id].Up {
		return ""
	}
	err := c.Ask(ctx, fmt.Sprintf("osd.%d", id), "read-back", &waitsFor)
	if err != nil && !LacksCommand(err) {
		return fmt.Sprintf("osd.%d does not say whether its copies are needed: %v", id, err)
	}
	return waitsFor
}
