package mon

import (
	"fmt"
	"slices"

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

// readmission is the change for `osd readmit`.
func (l *Leader) readmission(args []string) (Change, error) {
	o, err := l.osd(args[0])
	if err != nil {
		return nil, err
	}
	forced := len(args) > 1
	if forced && args[1] != "force" {
		return nil, refuse(EINVAL, "osd readmit: %q is not the word force", args[1])
	}
	if reason := l.whyShardsAreNeeded(o.ID); reason != "" && o.RefusesMap && !forced {
		return nil, refuse(EPERM, "nothing was changed: %s. When osd.%d next starts, a readmission replaces its replicas, which may be "+
			"the only whole copies of some files. To save those first, "+
			"see \"Save the files of both histories\" in docs/guides/backup.md. --force readmits it all the same", reason, o.ID)
	}
	return &osdReadmit{ID: o.ID}, nil
}

// whyShardsAreNeeded returns "" if every pool can do without the shards of a refusing OSD. All refusers
// count, since no PG serves until the last is readmitted. The reports show what earlier readmissions have cost.
func (l *Leader) whyShardsAreNeeded(id wire.OSDID) string {
	m := l.state.OSD
	osd := []wire.OSDID{id}
	if s, found := m.ShortfallWithout(osd, slices.Concat(m.Refusers(), m.ReadmittedOSDs())); found {
		return s.String()
	}
	for _, pg := range m.PGIDs() {
		if s := l.codingOf(pg); s != nil && holdsAny(s, osd) && s.SpareOSDs < 0 {
			return fmt.Sprintf("pg %v has too few shards without those of osd.%d", pg, id)
		}
	}
	return ""
}
