package health

import (
	"fmt"
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/app/cluster/advice"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/wire"
)

// warnings lists the problems that the maps show, worst first.
func warnings(om *clustermap.OSDMap, fm *clustermap.FSMap, pgs PGStatus, notes map[wire.OSDID]mon.OSDNote, launcher advice.Launcher) []Warning {
	out := append([]Warning{}, awaitedWarnings(om, notes)...)
	add := func(code, subject, do, format string, a ...any) {
		out = append(out, warn(code, subject, do, format, a...))
	}
	if om.Full {
		out = append(out, spaceWarning(om, "OSD_FULL", "is full: nothing can be written until something is deleted"))
	}
	if len(fm.Ranks) == 0 {
		add("RANK_NONE", "rank 0", launcher.AddMDS(fm.MaxRanks), "no rank")
	}
	for _, r := range slices.Sorted(maps.Keys(fm.Ranks)) {
		subject := fmt.Sprintf("rank %d", r)
		in := fm.Ranks[r]
		if !fm.Wanted(r) {
			continue // it has stopped, as it should
		}
		if in.State == clustermap.RankStopping && uint32(r) >= fm.MaxRanks {
			continue // … or is about to
		}
		switch in.State {
		case clustermap.RankActive:
			if uint32(r) >= fm.MaxRanks {
				add("RANK_SURPLUS", subject, "", "rank %d is to stop, and still owns directories: it hands them over", r)
			}
		case clustermap.RankDamaged:
			add("RANK_DAMAGED", subject, fmt.Sprintf("the log of the metadata daemon names the object; start an OSD that may have a good copy, then `capstan fs repaired %d`; otherwise run `capstan fsck --repair`", r), "rank %d is damaged: it cannot read or apply its journal, and stopped", r)
		case clustermap.RankFailed, clustermap.RankStopped:
			add("RANK_FAILED", subject, launcher.AddMDS(fm.MaxRanks), "rank %d is %v: no daemon holds it", r, in.State)
		case clustermap.RankNone:
			if r > 0 {
				add("RANK_FAILED", subject, fmt.Sprintf("%s; or ask for fewer ranks: `capstan fs set ranks %d`", launcher.AddMDS(fm.MaxRanks), r),
					"rank %d was never held: no daemon is free for it", r)
				break
			}
			fallthrough
		default:
			add("RANK_RECOVERING", subject, "", "rank %d is %v", r, in.State)
		}
	}
	for _, id := range om.OSDIDs() {
		o := om.OSDs[id]
		if o.Up {
			continue
		}
		name := fmt.Sprintf("osd.%d", id)
		do := nextStep(notes[id], launcher.Start(name))
		if o.Readmitted() {
			do = readmittedStep(id, launcher.Start(name))
		} else if (!o.In || o.Reweight == 0) && !needed(om, id) && !refusesMap(o, notes[id]) {
			do += fmt.Sprintf("; no PG needs it: `capstan osd rm %d` when it will not come back", id)
		}
		add("OSD_DOWN", name, do, "%s", describeDown(om, id, notes[id]))
	}
	for _, pg := range om.PGIDs() {
		if cfg := om.PGs[pg]; om.Lost(cfg) {
			mb := cfg.InSync[0]
			add("PG_LOST", fmt.Sprintf("pg %v", pg), fmt.Sprintf("bring that disk back; else `capstan pg copies %v` shows who has an older copy, and `capstan pg revive %v osd.N` goes on with it; without a copy, `capstan pg give-up all`", pg, pg),
				"pg %v is lost: its last member was osd.%d with store %v, which is gone", pg, mb.ID, mb.UUID)
		}
	}
	for _, l := range om.Losses {
		if l.Closed && !om.PoolGone(l.PG.Pool) {
			add("PG_CLOSED", fmt.Sprintf("pg %v", l.PG), "", "pg %v was given up, and is closed until its losses are marked", l.PG)
		}
	}
	if pgs.Stuck > 0 {
		add("PG_STUCK", "cluster", "", "%d of %d PGs stuck: reads or writes of their objects wait", pgs.Stuck, pgs.Total)
	}
	if n := pgs.Total - pgs.Clean - pgs.Stuck; n > 0 {
		add("PG_DEGRADED", "cluster", "", "%d of %d PGs with too few replicas", n, pgs.Total)
	}
	if om.NearFull && !om.Full {
		out = append(out, spaceWarning(om, "OSD_NEARFULL", "is nearly full"))
	}
	cautionBeforeStarts(om, out)
	return out
}

// spaceWarning describes the fullest OSD. While shards are kept for an absent OSD, deleting may not help.
func spaceWarning(om *clustermap.OSDMap, code, state string) Warning {
	name := advice.Fullest(om)
	w := warn(code, name, "", "%s %s", name, state)
	if reason := WhyShardsAreAwaited(om); reason != "" {
		w.Do = "deleting older files frees none of their shards while " + reason + ", so end that warning first; " + w.Do
	}
	return w
}

// needed reports whether any PG names the OSD, or awaits it.
func needed(om *clustermap.OSDMap, id wire.OSDID) bool {
	is := func(m clustermap.Member) bool { return m.ID == id }
	for _, pg := range om.PGs {
		if slices.ContainsFunc(pg.InSync, is) || slices.ContainsFunc(pg.Learners, is) || om.Awaits(pg, id) {
			return true
		}
	}
	return false
}
