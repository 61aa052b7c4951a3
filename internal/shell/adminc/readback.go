package adminc

import (
	"context"
	"fmt"

	"github.com/capstan-fs/capstan/clustermap"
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

// NewCopies counts the PGs for which the disk of a stopped OSD may still have the best copy.
type NewCopies struct {
	Unread  int `json:"unread"`  // a copy has not been read since it was made
	Damaged int `json:"damaged"` // the others that lack a good copy of something
}

// ReadNewCopies has all PGs read their new copies back. OSDs older than 0.6.0 are not waited for.
func (c *Client) ReadNewCopies(ctx context.Context, m *clustermap.OSDMap) (NewCopies, error) {
	var names []string
	for _, id := range m.OSDIDs() {
		if m.OSDs[id].Up {
			names = append(names, fmt.Sprintf("osd.%d", id))
		}
	}
	var sum NewCopies
	for _, a := range Survey[NewCopies](ctx, c, names, "read-new-copies") {
		if a.Err != nil && !LacksCommand(a.Err) {
			return sum, fmt.Errorf("%s does not say whether its copies have been read: %w", a.Daemon, a.Err)
		}
		sum.Unread += a.Value.Unread
		sum.Damaged += a.Value.Damaged
	}
	return sum, nil
}
