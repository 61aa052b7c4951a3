package mon

import (
	"fmt"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

// PGRevive is the operator's word that a PG whose members' stores are all gone goes on with the
// copy of an OSD that had left it (M3: nothing is invented, somebody must say so). What was
// acknowledged after that OSD had left is lost, if anything was.
type PGRevive struct {
	_msgpack struct{} `msgpack:",as_array"`
	PG       wire.PGID
	Interval uint64 // as the operator saw it
	Heir     clustermap.Member
	Checked  wire.Epoch `wire:"optional,4"` // see closePG
	// Salvaged: members run, and one of them may be the heir. The store of the last has lost a part of the
	// PG, or the PG is outdated.
	Salvaged bool `wire:"optional,6"`
	// Rejects says that ranks and mounts may have used a history of the PG that the heir does not share.
	Rejects bool `wire:"optional,7"`
}

// revival is the change for `pg revive`.
func (l *Leader) revival(pg wire.PGID, heir clustermap.Member) (*PGRevive, error) {
	m, fs := l.state.OSD, l.state.FS
	cfg := m.PGs[pg]
	c := &PGRevive{PG: pg, Interval: cfg.Interval, Heir: heir, Checked: m.Epoch, Salvaged: l.onlySalvaged(pg) || l.outdated(pg)}
	rejects := !cfg.Has(heir) && (l.outdated(pg) || m.Awaits(cfg, heir.ID))
	// A rank may have outlived the disks, and would append to a journal that has gone back.
	goesBack := pg.Pool == fs.MetaPool && (m.Lost(cfg) || cfg.NeedsFormer())
	c.Rejects = (rejects || goesBack) && l.state.keepsFormer()
	if rejects && !c.Rejects && pg.Pool == fs.MetaPool && len(fs.Daemons()) > 0 {
		return nil, refuse(EPERM, "pg %v: the metadata daemons would go on with the rejected copy, because the upgrade is not finalized; "+
			"unmount everywhere, and stop them first (`capstan server stop-mds --all`)", pg)
	}
	return c, nil
}

// onlySalvaged reports whether a PG's last member has said that its store has lost a part of the PG.
func (l *Leader) onlySalvaged(pg wire.PGID) bool {
	cfg := l.state.OSD.PGs[pg]
	stat, reported := l.pgStats[pg]
	return reported && stat.Salvaged && stat.Interval == cfg.Interval && len(cfg.InSync) == 1
}

func (c *PGRevive) String() string {
	return fmt.Sprintf("revive pg %v with the copy of osd.%d (%v)", c.PG, c.Heir.ID, c.Heir.UUID)
}

func (c *PGRevive) apply(e *edit) error {
	m := e.old.OSD
	cfg, ok := m.PGs[c.PG]
	if !ok {
		return refuse(ENOENT, "no pg %v", c.PG)
	}
	if cfg.Interval != c.Interval {
		return refuse(ESTALE, "pg %v is in interval %d", c.PG, cfg.Interval)
	}
	for _, mb := range cfg.InSync {
		if !m.StoreGone(mb) && !c.Salvaged {
			return refuse(EPERM, "pg %v: the store of osd.%d (%v) is not known to be gone; start that OSD with it, or, if that disk is dead, with an empty directory", c.PG, mb.ID, mb.UUID)
		}
	}
	if !m.IsUp(c.Heir) {
		return refuse(EAGAIN, "osd.%d is not up with store %v", c.Heir.ID, c.Heir.UUID)
	}
	e.osdMap().SetPG(c.PG, clustermap.PGConfig{Interval: cfg.Interval + 1, Primary: c.Heir.ID, InSync: []clustermap.Member{c.Heir}})
	switch fs := e.old.FS; {
	case c.Rejects && c.PG.Pool == fs.MetaPool:
		e.restartRanks(clustermap.RejectedMetadata, fmt.Sprintf("pg %v was revived", c.PG))
	case c.Rejects && fs.IsDataPool(c.PG.Pool):
		e.restartRanks(clustermap.RejectedData, fmt.Sprintf("pg %v was revived", c.PG))
	}
	return e.closePG(c.PG, c.Checked)
}

// restartRanks fences every metadata daemon that may remember a rejected copy, in the epoch of the revival. So
// none of their waiting writes reaches the chosen copy. The next holders of the ranks evict the mounts.
func (e *edit) restartRanks(rejected clustermap.Rejection, reason string) {
	fs := e.fsMap()
	for _, rank := range sortedKeys(fs.Ranks) {
		in := fs.Ranks[rank]
		if holder := in.Daemon.Instance; !holder.IsZero() {
			e.fence(&in, holder, reason)
			in.State = clustermap.RankFailed
			in.Daemon = clustermap.DaemonInfo{}
		}
		if in.State == clustermap.RankDamaged && rejected == clustermap.RejectedMetadata {
			in.State = clustermap.RankFailed // the chosen copy may have a whole journal
		}
		if in.Created && in.State != clustermap.RankStopped {
			in.Rejected = max(in.Rejected, rejected)
			in.FencedAt = e.osdMap().Epoch
		}
		fs.Ranks[rank] = in
	}
	if rejected == clustermap.RejectedMetadata { // standbys follow the journals and the table of snapshots
		for _, standby := range sortedStandbys(fs) {
			e.block(standby.Instance, reason, false)
		}
		clear(fs.Standbys)
	}
}
