package health

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/shell/mapfile"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/wire"
)

// refusesMap reports whether an OSD has seen changes that the monitors' map lacks. Before an upgrade is
// finalized, only its note says so.
func refusesMap(o clustermap.OSD, note mon.OSDNote) bool {
	return o.RefusesMap || !o.Up && !o.Readmitted() && strings.Contains(note.StartError, mapfile.BehindText)
}

// awaitedWarnings names the OSDs that may have newer data than the running ones (R13, R14).
func awaitedWarnings(om *clustermap.OSDMap, notes map[wire.OSDID]mon.OSDNote) (out []Warning) {
	for _, id := range om.OSDIDs() {
		if refusesMap(om.OSDs[id], notes[id]) {
			out = append(out, refusalWarning(id, notes[id]))
		}
	}
	awaiting := om.AwaitingPGs()
	for _, id := range slices.Sorted(maps.Keys(awaiting)) {
		name := fmt.Sprintf("osd.%d", id)
		do := endOfWait(id)
		if om.OSDs[id].Up {
			do = fmt.Sprintf("wait until the copies of %s are compared; if this lasts and it runs a release before 0.7.0, upgrade it", name)
		}
		if om.UsesCoding() {
			do += "; until then, deleting older files frees none of their shards"
		}
		out = append(out, warn("PG_UNCONFIRMED", name, do,
			"%d PGs have gone on with only restarted OSDs, and %s may have a newer copy", awaiting[id], name))
	}
	return out
}

// refusalWarning describes both sides, since either may be the one that has come back from an image.
func refusalWarning(id wire.OSDID, note mon.OSDNote) Warning {
	name, evidence := fmt.Sprintf("osd.%d", id), ""
	if _, rest, found := strings.Cut(note.StartError, mapfile.BehindText); found {
		_, cause, _ := strings.Cut(rest, ": ")
		evidence = "; " + name + " says: " + cause
	}
	do := fmt.Sprintf("keep its disk and all others, and find out which server has come back from an image or an old copy; "+
		"if osd.%[1]d has run under that server's monitor since it came back, "+
		"`capstan osd readmit %[1]d --yes` gives up the writes of that history, and keeps the older data; "+
		"if instead the present monitors have gone on from that image, stop all servers, and use `capstan mon restore` with the file `maps` of osd.%[1]d; "+
		"both commands refuse if a pool would be left with too few shards, and say how to save its files", id)
	return warn("OSD_REFUSES_MAP", name, do,
		"%s and the monitors have different histories, and each side may have writes that the other lacks%s", name, evidence)
}

// endOfWait says how to end the wait for an OSD that may have a newer copy.
func endOfWait(id wire.OSDID) string {
	return fmt.Sprintf("keep the disk of osd.%[1]d, and start it; if that disk is dead, `capstan osd rm %[1]d --force` ends the wait", id)
}

const afterOlderMetadata = "; if that is metadata, run `capstan fsck --repair` before users change anything"

// standing is what a row of "pg dump" says about the age of a PG's copies.
type standing struct {
	State      string
	NewerOn    []wire.OSDID `json:"newer_on"`
	Uncompared bool
	Distrusted bool
}

// addStanding warns of a PG whose primary has forgotten writes, and counts those that may have.
func (s *Status) addStanding(pg string, cfg clustermap.PGConfig, r standing) {
	om, subject := s.maps.OSD, "pg "+pg
	if (r.Uncompared || r.State == "unknown") && hasSilentCopy(om, cfg) {
		s.uncompared++
	}
	for _, id := range r.NewerOn {
		s.warnFirst(warn("PG_OUTDATED", subject, chooseAmongCopies(om, pg, cfg, r.NewerOn[0]),
			"pg %s: osd.%d has forgotten acknowledged writes, which osd.%d still has", pg, cfg.Primary, id))
	}
	switch awaited := om.Awaited(cfg); {
	case !r.Distrusted || len(r.NewerOn) > 0:
	case len(awaited) == 0 && cfg.NeedsFormer():
		do := fmt.Sprintf("`capstan pg revive all osd.%d --yes` goes on with the older copy, and lists the files to check", cfg.Primary)
		do += afterOlderMetadata
		s.warnFirst(warn("PG_OUTDATED", subject, do,
			"pg %s: the disk of osd.%d has forgotten acknowledged writes, and the OSDs that may have had them are gone", pg, cfg.Primary))
	case len(awaited) > 0:
		id := awaited[len(awaited)-1].Member.ID
		s.warnFirst(warn("PG_OUTDATED", subject, endOfWait(id),
			"pg %s: the disk of osd.%d has forgotten acknowledged writes, which osd.%d may have", pg, cfg.Primary, id))
	}
}

// hasSilentCopy reports whether a present or former member of a PG is down, and still has its disk.
func hasSilentCopy(om *clustermap.OSDMap, cfg clustermap.PGConfig) bool {
	silent := func(mb clustermap.Member) bool { return !om.IsUp(mb) && !om.StoreGone(mb) }
	return slices.ContainsFunc(cfg.InSync, silent) ||
		slices.ContainsFunc(cfg.Former, func(f clustermap.Former) bool { return silent(f.Member) })
}

// chooseAmongCopies is the advice for a PG of which an OSD has shown a newer copy.
func chooseAmongCopies(om *clustermap.OSDMap, pg string, cfg clustermap.PGConfig, newest wire.OSDID) string {
	choose := fmt.Sprintf("compare the copies with `capstan pg copies %[1]s`, and choose one with `capstan pg revive %[1]s osd.N`, "+
		"which loses what only the others have", pg)
	if !om.Awaits(cfg, newest) {
		return "keep all disks; " + choose
	}
	if id, is := om.AwaitedDown(cfg); is {
		return fmt.Sprintf("osd.%d may have a still newer copy: %s", id, endOfWait(id))
	}
	if om.MayLackWrites(cfg, newest) {
		choose += fmt.Sprintf("; the copy of osd.%d may lack writes too", newest) + afterOlderMetadata
	}
	return fmt.Sprintf("keep all disks; `capstan pg revive all osd.%d --yes` goes on with its copy wherever nothing has been written since; "+
		"for a PG that it leaves out, %s", newest, choose)
}
