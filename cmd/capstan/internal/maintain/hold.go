package maintain

import (
	"context"
	"time"

	"github.com/capstan-fs/capstan/wire"
)

// Hold says until when the data of some servers stays in place.
type Hold struct {
	Servers []string     `json:"servers"`
	Until   time.Time    `json:"until"` // by the monitors' clock
	Out     []wire.OSDID `json:"out"`   // OSDs for which it comes too late
}

// Hold keeps the OSDs of the servers from being marked out. It replaces an earlier hold.
func (c *Cluster) Hold(ctx context.Context, servers []string, span time.Duration) (Hold, error) {
	h := Hold{Servers: servers, Out: []wire.OSDID{}}
	if err := c.Command(ctx, "hold", servers, span.String()); err != nil {
		return h, err
	}
	v, err := c.view(ctx, servers)
	h.Until = time.Now() // if it has ended already
	for _, s := range v.servers {
		if s.Maintenance != nil && !s.Maintenance.HeldUntil.IsZero() {
			h.Until = s.Maintenance.HeldUntil
		}
	}
	for _, id := range v.osds() {
		if !v.osd.OSDs[id].In {
			h.Out = append(h.Out, id)
		}
	}
	return h, err
}
