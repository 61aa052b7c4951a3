package monbackup

import (
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/shell/mapfile"
	"github.com/capstan-fs/capstan/wire"
)

// Monitors that have run on an old store have begun a second history of the maps, whose epochs may be the
// higher ones. The OSDs that have refused it have the first history, and a restore continues that.

// noteRefusers records the OSDs that a map names as refusing it.
func (r *Recovery) noteRefusers(m *clustermap.OSDMap) {
	for _, id := range m.Refusers() {
		r.refusers[wire.Member{ID: id, UUID: m.OSDs[id].UUID}] = true
	}
}

// firstHistory returns the newest maps of the OSDs that have refused the monitors' map, if any have.
func (r *Recovery) firstHistory() (newest mapfile.Copy, found bool) {
	for _, c := range r.copies {
		if r.refusers[c.Owner] && (!found || c.OSD.Epoch > newest.OSD.Epoch) {
			newest = c
			found = true
		}
	}
	return newest, found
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
		strayed[c.Owner] = len(c.OSD.Refusers()) > 0 || c.CheckSuccessor(first.OSD) != nil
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
