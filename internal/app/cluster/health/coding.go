package health

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/cluster/report"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/monc"
	"github.com/capstan-fs/capstan/wire"
)

// fetchCoding adds the state of the erasure-coded pools, given the answer to "pg dump".
func (s *Status) fetchCoding(ctx context.Context, m *monc.Client, pgDump json.RawMessage) error {
	if !m.OSDMap().UsesCoding() {
		return nil
	}
	df, err := connect.MonCommand(ctx, m, "df")
	if err != nil {
		return err
	}
	return s.addCoding(df, pgDump)
}

func (s *Status) addCoding(df, pgDump json.RawMessage) error {
	var pools []mon.PoolUsage
	var pgs []struct {
		PG     string
		Coding *wire.CodingStat
	}
	if err := json.Unmarshal(df, &pools); err != nil {
		return err
	}
	if err := json.Unmarshal(pgDump, &pgs); err != nil {
		return err
	}
	for _, p := range pools {
		if c := p.Coding; c != nil && (c.Profile != "off" || c.Objects > 0 || !c.Counted) {
			s.Coding = append(s.Coding, *c)
			s.warnOfShards(c)
		}
	}
	unconfirmed := unconfirmedPGs(s.maps.OSD)
	for _, pg := range pgs {
		if pg.Coding != nil && !unconfirmed[pg.PG] {
			for _, name := range pg.Coding.LostNames {
				s.damaged = append(s.damaged, Damage{PG: pg.PG, Object: name})
			}
		}
	}
	return nil
}

// unconfirmedPGs may run on an older copy, whose block maps name shards that were freed long ago. m may be nil.
func unconfirmedPGs(m *clustermap.OSDMap) map[string]bool {
	names := map[string]bool{}
	if m != nil {
		for id, cfg := range m.PGs {
			names[id.String()] = len(m.Awaited(cfg)) > 0
		}
	}
	return names
}

func (s *Status) warnOfShards(c *mon.PoolCoding) {
	subject := "pool " + c.Pool
	switch {
	case c.Unconfirmed && (c.Lost > 0 || c.SpareOSDs < 0):
		s.warnFirst(warn("SHARDS_UNAVAILABLE", subject, "remove and rewrite nothing, and settle PG_UNCONFIRMED and PG_OUTDATED first",
			"%s: some objects lack shards, but an OSD may have a newer copy of them that is whole", subject))
	case c.Lost > 0:
		s.warnFirst(warn("SHARDS_LOST", subject, "", "%s: %d objects have too few shards left", subject, c.Lost))
	case c.SpareOSDs < 0:
		s.warnFirst(warn("SHARDS_UNAVAILABLE", subject, "", "%s: too many holders of shards are down or lack shards, and some reads may wait", subject))
	case c.Degraded > 0:
		s.warn(warn("SHARDS_DEGRADED", subject, "", "%s: %d objects lack shards", subject, c.Degraded))
	}
	if !c.Counted {
		s.warn(warn("SHARDS_UNCHECKED", subject, "", "%s: it is not known yet whether the OSDs have all shards", subject))
	}
	if c.Unplaceable != "" {
		s.warn(warn("SHARDS_UNPLACEABLE", subject, "", "%s", c.Unplaceable))
	}
}

// CodingText describes an erasure-coded pool in one line.
func CodingText(c mon.PoolCoding) string {
	parts := savingParts(c)
	if c.WaitingBytes > 0 {
		waiting := report.Size(c.WaitingBytes) + " waiting"
		if c.Waits != "" {
			waiting += " because " + c.Waits
		}
		parts = append(parts, waiting)
	}
	if c.Misplaced > 0 {
		moving := fmt.Sprintf("%d objects to move", c.Misplaced)
		if c.Waits != "" && c.WaitingBytes == 0 {
			moving += ", which wait because " + c.Waits
		}
		parts = append(parts, moving)
	}
	if c.Unconfirmed {
		parts = append(parts, "not compared with all OSDs yet")
	} else if c.Counted && c.Objects > 0 && c.SpareOSDs >= 0 {
		survives := "survives the loss of " + counted(c.SpareOSDs, "OSD")
		if c.Domain != "osd" {
			survives += " or " + counted(c.SpareDomains, c.Domain)
		}
		parts = append(parts, survives)
	}
	if !c.Counted {
		parts = append(parts, "still counting")
	}
	return strings.Join(parts, ", ")
}

func counted(n int32, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}
