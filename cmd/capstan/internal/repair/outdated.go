package repair

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/monc"
	"github.com/capstan-fs/capstan/wire"
)

// pgReport is what a PG's primary has said about the copies.
type pgReport struct {
	PG         string
	Salvaged   bool         // the last member has lost a part of its copy
	NewerOn    []wire.OSDID `json:"newer_on"`
	Distrusted bool
}

// outdated reports whether the PG waits for the operator to choose among its copies.
func (r pgReport) outdated() bool { return len(r.NewerOn) > 0 || r.Distrusted }

// fetchReports returns the report of each PG, by its name.
func fetchReports(ctx context.Context, m *monc.Client) (map[string]pgReport, error) {
	dump, err := connect.MonCommand(ctx, m, "pg", "dump")
	if err != nil {
		return nil, err
	}
	var rows []pgReport
	if err := json.Unmarshal(dump, &rows); err != nil {
		return nil, err
	}
	reports := map[string]pgReport{}
	for _, r := range rows {
		reports[r.PG] = r
	}
	return reports, nil
}

// reportTimeout is how long a primary gets to report on a new interval.
const reportTimeout = 15 * time.Second

// settledReports is fetchReports once the primaries have compared the awaited copies that are running, or
// have had the time for that. Until then an outdated PG looks like a sound one.
func settledReports(ctx context.Context, m *monc.Client) (reports map[string]pgReport, err error) {
	deadline := time.Now().Add(reportTimeout)
	stopped := poll(ctx, func() bool {
		reports, err = fetchReports(ctx, m)
		return err != nil || !comparing(m.OSDMap(), reports) || time.Now().After(deadline)
	})
	return reports, cmp.Or(stopped, err)
}

// comparing reports whether some primary has yet to judge the copy of an awaited OSD that is up.
func comparing(m *clustermap.OSDMap, reports map[string]pgReport) bool {
	isUp := func(f clustermap.Former) bool { return m.IsUp(f.Member) }
	for id, cfg := range m.PGs {
		report := reports[id.String()]
		if slices.ContainsFunc(cfg.InSync, m.IsUp) && slices.ContainsFunc(m.Awaited(cfg), isUp) && len(report.NewerOn) == 0 && !report.Salvaged {
			return true
		}
	}
	return false
}

// outdatedLoss describes what an outdated PG loses if it goes on with one copy.
func (c *PGCopies) outdatedLoss(x PGCopy) string {
	loss := fmt.Sprintf("pg %s will go on with what osd.%d has: %d objects, the last change of its log is %s", c.PG, x.OSD, x.Objects, x.Last)
	for _, other := range c.Copies {
		if other.last != x.last {
			loss += fmt.Sprintf("; what only osd.%d has is lost (log ends at %s)", other.OSD, other.Last)
		}
	}
	if !slices.ContainsFunc(c.InSync, func(mb clustermap.Member) bool { return mb.ID == x.OSD }) && c.metadata {
		loss += "; the ranks restart, and all mounts lose their locks and unsynced changes"
	}
	return loss
}

// isLastResort reports whether an OSD leads a PG with an older disk, and all that may have had a newer copy are gone.
func isLastResort(m *clustermap.OSDMap, pg wire.PGID, osd wire.OSDID) bool {
	cfg := m.PGs[pg]
	return osd != wire.NoOSD && cfg.Primary == osd && cfg.NeedsFormer() && len(m.Awaited(cfg)) == 0
}

// outdatedSkipReason says why an outdated PG might lose writes with the OSD's copy, or returns "".
func (c *PGCopies) outdatedSkipReason(m *clustermap.OSDMap, osd wire.OSDID) string {
	cfg := m.PGs[c.id]
	awaited := m.Awaited(cfg)
	if isLastResort(m, c.id, osd) {
		return ""
	}
	i := slices.IndexFunc(awaited, func(f clustermap.Former) bool { return f.Member.ID == osd })
	unwritten := func(x PGCopy) bool { return x.Role == "primary" && i >= 0 && x.last == awaited[i].Had }
	// A disk from before the PG's first write has no copy of it.
	isMembers := func(x PGCopy) bool { return x.Role == "primary" || x.Role == "member" }
	membersHaveNothing := i >= 0 && len(c.Silent) == 0 && !slices.ContainsFunc(c.Copies, isMembers)
	if !membersHaveNothing && !slices.ContainsFunc(c.Copies, unwritten) {
		return fmt.Sprintf("its members may have writes that osd.%d lacks: see `capstan pg copies %s`", osd, c.PG)
	}
	if id, is := m.AwaitedDown(cfg); is {
		return fmt.Sprintf("osd.%d is down, and may have a still newer copy", id)
	}
	return ""
}
