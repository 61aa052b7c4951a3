package mon

import (
	"fmt"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

// osdReadmit ends an OSD's refusal in favour of the monitors' history (R14). The OSD gives up its own
// before it boots.
type osdReadmit struct {
	_msgpack struct{} `msgpack:",as_array"`
	ID       wire.OSDID
}

func (c *osdReadmit) String() string { return fmt.Sprintf("readmit osd.%d", c.ID) }

func (c *osdReadmit) apply(e *edit) error {
	o := e.old.OSD.OSDs[c.ID]
	if o.Readmitted() {
		return nil // asked twice
	}
	if !o.RefusesMap {
		return refuse(EINVAL, "osd.%d has not refused the map: see `capstan health`", c.ID)
	}
	o.RefusesMap = false
	e.osdMap().OSDs[c.ID] = o
	e.rewind(func(clustermap.PGConfig) bool { return true }) // its history may have been ahead in any PG
	return nil
}
