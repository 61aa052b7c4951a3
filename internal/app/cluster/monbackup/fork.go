package monbackup

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/shell/mapfile"
	"github.com/capstan-fs/capstan/wire"
)

// Monitors that have run on an old store have begun a second history of the maps, whose epochs may be the
// higher ones. The OSDs that have refused it have the first history, and a restore continues that.

// refusers returns the OSDs that still refuse the monitors' map. The copy of an OSD that has been down for
// long may name a refusal that has ended since.
func (r *Recovery) refusers() map[wire.Member]bool {
	all := append([]mapfile.Copy{r.backup}, r.copies...)
	found := map[wire.Member]bool{}
	for _, c := range all {
		for _, id := range c.OSD.Refusers() {
			refuser := wire.Member{ID: id, UUID: c.OSD.OSDs[id].UUID}
			ends := func(later mapfile.Copy) bool { return endsRefusal(later, c, refuser) }
			found[refuser] = found[refuser] || !slices.ContainsFunc(all, ends)
		}
	}
	return found
}

// endsRefusal reports whether later continues the history of earlier, and no longer has its refusal. The
// refuser's own copy proves nothing: its history may only seem to continue the other.
func endsRefusal(later, earlier mapfile.Copy, refuser wire.Member) bool {
	return later.Owner != refuser && later.OSD.Epoch > earlier.OSD.Epoch && !later.OSD.OSDs[refuser.ID].RefusesMap &&
		earlier.CheckSuccessor(later.OSD) == nil
}

// firstHistory returns the newest maps of the OSDs that have refused the monitors' map, if any have.
// It passes over those that the operator leaves out.
func (r *Recovery) firstHistory(without []string) (newest mapfile.Copy, found bool) {
	refusers := r.refusers()
	for _, c := range r.copies {
		wanted := refusers[c.Owner] && !leftOut(c, without)
		if wanted && (!found || c.OSD.Epoch > newest.OSD.Epoch) {
			newest = c
			found = true
		}
	}
	if found {
		newest = r.newestAfter(newest)
	}
	return newest, found
}

// newestAfter returns the newest copy that provably continues the history of a refuser's copy. An earlier
// restore may have done so, while the OSDs that knew of the refusal were away.
func (r *Recovery) newestAfter(refuser mapfile.Copy) mapfile.Copy {
	newest, seen := refuser, refuser.OSD.Seen()
	for _, c := range append([]mapfile.Copy{r.backup}, r.copies...) {
		continues := seen.MadeBy != 0 && c.OSD.MadeBy(seen.Epoch).ID == seen.MadeBy &&
			refuser.CheckSuccessor(c.OSD) == nil && len(c.OSD.Refusers()) == 0
		if continues && c.OSD.Epoch > newest.OSD.Epoch {
			newest.OSD, newest.FS = c.OSD, c.FS
		}
	}
	return newest
}

// newestWithout returns the newest maps of the backup and of the OSDs that the operator has not left out.
// To leave out all OSDs of the backup's history is to reject that history, however high its epoch is.
func (r *Recovery) newestWithout(without []string) mapfile.Copy {
	var newest mapfile.Copy
	for _, c := range r.copies {
		if !leftOut(c, without) && (newest.OSD == nil || c.OSD.Epoch > newest.OSD.Epoch) {
			newest = c
		}
	}
	if newest.OSD == nil || newest.OSD.Epoch <= r.backup.OSD.Epoch && !r.rejectsBackup(newest, without) {
		return r.backup
	}
	return newest
}

// rejectsBackup reports whether some OSDs share the backup's history and not that of kept, and all are left out.
func (r *Recovery) rejectsBackup(kept mapfile.Copy, without []string) (rejects bool) {
	for _, c := range r.copies {
		if c.OSD.Diverges(kept.OSD) && !c.OSD.Diverges(r.backup.OSD) {
			if !leftOut(c, without) {
				return false
			}
			rejects = true
		}
	}
	return rejects && kept.OSD.Diverges(r.backup.OSD)
}

// leavesOutFork reports whether the operator has left out an OSD of another history than that of kept.
func (r *Recovery) leavesOutFork(kept mapfile.Copy, without []string) bool {
	return slices.ContainsFunc(r.copies, func(c mapfile.Copy) bool { return leftOut(c, without) && c.OSD.Diverges(kept.OSD) })
}

func leftOut(c mapfile.Copy, without []string) bool {
	return isNamed(fmt.Sprintf("osd.%d", c.Owner.ID), without)
}

// readmitRejected readmits the OSDs whose history the operator has given up: by leaving them out, or by
// restoring from an OSD that has refused their monitors. Any other OSD of another history refuses the
// restored map, and the operator decides then.
func (r *Recovery) readmitRejected(restored *clustermap.OSDMap, without []string) {
	_, forked := r.firstHistory(without)
	refusers := r.refusers()
	for _, c := range r.copies {
		rejected := forked && !refusers[c.Owner] || leftOut(c, without)
		if !rejected || restored.StoreGone(c.Owner) || !restored.Diverges(c.OSD) {
			continue
		}
		o, seen := restored.OSDs[c.Owner.ID], c.OSD.Seen()
		o.RefusesMap = false
		o.RefusedAt, o.RefusedUnder = seen.Epoch, seen.MadeBy
		restored.OSDs[c.Owner.ID] = o
	}
}

// CheckShards fails if the restored map readmits more holders than a pool can spare. Disks from an image lack
// the shards of all that was encoded since, and the readmission would replace their whole replicas of it.
func (r *Recovery) CheckShards(restored *clustermap.OSDMap) error {
	readmitted := restored.ReadmittedOSDs()
	absent := slices.DeleteFunc(restored.OSDIDs(), func(id wire.OSDID) bool {
		return r.heard[wire.Member{ID: id, UUID: restored.OSDs[id].UUID}]
	})
	shortfall, found := restored.ShortfallWithout(readmitted, absent)
	if !found {
		return nil
	}
	return fmt.Errorf("nothing was changed: %v. The restore would replace the replicas on %s, which may be the only whole copies of some files. "+
		"To save those first:\n"+
		"  1. Keep every server with an OSD that refuses the map stopped until step 4 is done.\n"+
		"  2. Put back the monitors' directories of the other servers, and start those.\n"+
		"  3. Run `capstan osd readmit N --yes --force` and `capstan osd out N` for each refusing OSD. "+
		"Mount, and copy the files.\n"+
		"  4. Repeat the restore from its first step, and add `--without %[2]s --force`.\n"+
		"See \"Save the files of both histories\" in docs/guides/backup.md", shortfall, clustermap.OSDNames(readmitted))
}

// checkKnowsAll fails if a refuser's map lacks OSDs of the monitors' history. It may then stem from an
// early image of one server, and to continue it would drop all that the real cluster has stored since.
func (r *Recovery) checkKnowsAll(first mapfile.Copy, without []string) error {
	var unknown []string
	for _, c := range r.copies {
		name := fmt.Sprintf("osd.%d", c.Owner.ID)
		if first.OSD.StoreGone(c.Owner) && !isNamed(name, without) && !slices.Contains(unknown, name) {
			unknown = append(unknown, name)
		}
	}
	if len(unknown) == 0 {
		return nil
	}
	return fmt.Errorf("osd.%d has refused the monitors' map, but its own map does not know %s, so it may stem from an old image: "+
		"pass --without osd.%[1]d to keep the monitors' history; or pass --without %[2]s, which gives up what only those have",
		first.Owner.ID, strings.Join(unknown, ","))
}

// rejoin returns the maps of the first history, with numbers that neither history has exceeded. The OSDs
// of the second leave their PGs, so that they return as learners and are compared.
func (r *Recovery) rejoin(first mapfile.Copy) (*clustermap.OSDMap, *clustermap.FSMap) {
	om, fm := first.OSD.Clone(), first.FS.Clone()
	om.Epoch = max(om.Epoch, r.state.OSD.Epoch)
	fm.Epoch = max(fm.Epoch, r.state.FS.Epoch)
	fm.NextInoRange = max(fm.NextInoRange, r.state.FS.NextInoRange)
	strayed := map[wire.Member]bool{}
	for _, c := range r.copies {
		wasRefused := len(c.OSD.Refusers()) > 0 && len(first.OSD.Refusers()) == 0
		strayed[c.Owner] = wasRefused || c.CheckSuccessor(first.OSD) != nil
	}
	for pg, cfg := range maps.Clone(om.PGs) {
		cfg.Interval = max(cfg.Interval, r.state.OSD.PGs[pg].Interval)
		kept := slices.DeleteFunc(slices.Clone(cfg.InSync), func(mb wire.Member) bool { return strayed[mb] })
		if len(kept) > 0 && len(kept) < len(cfg.InSync) {
			cfg.InSync = kept
			cfg.Primary = wire.NoOSD // the first member that boots
		}
		om.PGs[pg] = cfg
	}
	return om, fm
}
