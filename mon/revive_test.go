package mon

import (
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

// A PG whose last member's store is gone goes on with the copy that an operator names: only then,
// in the interval that he saw, and with an OSD that is up.
func TestALostPGGoesOnWithTheCopyThatIsNamed(t *testing.T) {
	w := newWorld(t, 3) // so that all of them have it
	// osd.0 is dropped with its data whole; then the disks of the other two go.
	w.down(0)
	w.do(w.drop(0))
	revive := func(o, uuid int) *PGRevive {
		return &PGRevive{PG: pg0, Interval: w.cfg().Interval, Heir: mb(o, uuid)}
	}
	w.do(bootOf(0, 1, 2))
	w.refuses(EPERM, revive(0, 1))
	w.do(bootOf(1, 2, 2))
	w.refuses(EPERM, revive(0, 1))
	w.do(bootOf(2, 2, 2))
	if cfg := w.cfg(); !w.s.OSD.Lost(cfg) || cfg.Primary != wire.NoOSD || len(cfg.InSync) != 1 {
		t.Fatalf("not lost: %+v", cfg)
	}
	w.refuses(EAGAIN, revive(0, 9))
	late := revive(0, 1)
	late.Interval--
	w.refuses(ESTALE, late)
	w.do(revive(0, 1))
	if cfg := w.cfg(); len(cfg.InSync) != 1 || !cfg.Has(mb(0, 1)) || cfg.Primary != 0 || w.s.OSD.Lost(cfg) {
		t.Fatalf("%+v", cfg)
	}
	w.refuses(EPERM, revive(1, 2))
	salvaged := revive(0, 1)
	w.refuses(EPERM, salvaged)
	salvaged.Salvaged = true
	w.do(salvaged)
}

func TestARevivalFencesTheDaemonsThatRememberTheRejectedCopy(t *testing.T) {
	for pool, want := range map[uint32]clustermap.Rejection{MetaPool: clustermap.RejectedMetadata, DataPool: clustermap.RejectedData} {
		w := newWorld(t, 3)
		daemon := func(n int) clustermap.DaemonInfo {
			return clustermap.DaemonInfo{Name: "mds", Instance: inst(wire.KindMDS, n, 1), Addr: "x"}
		}
		holder, standby := daemon(1), daemon(2)
		w.do(&MDSAssign{Daemon: holder})
		w.do(&MDSState{Instance: holder.Instance, State: clustermap.RankActive})
		w.do(&MDSStandby{Daemon: standby})
		revive := func(rejects bool) {
			pg := wire.PGID{Pool: pool}
			w.do(&PGRevive{PG: pg, Interval: w.s.OSD.PGs[pg].Interval, Heir: mb(0, 1), Checked: w.s.OSD.Epoch, Salvaged: true, Rejects: rejects})
		}

		before := w.s.FS
		revive(false)
		if w.s.FS != before {
			t.Fatalf("pool %d: a revival that rejects nothing has changed the FSMap", pool)
		}
		revive(true)
		in := w.s.FS.Ranks[0]
		if !w.s.OSD.IsBlocklisted(holder.Instance) || in.State != clustermap.RankFailed || in.FencedAt != w.s.OSD.Epoch || !in.LeaseWait {
			t.Errorf("pool %d: the holder is not fenced: %+v", pool, in)
		}
		_, listed := w.s.FS.Standbys[standby.Instance]
		if fenced := w.s.OSD.IsBlocklisted(standby.Instance); fenced != (pool == MetaPool) || listed == fenced {
			t.Errorf("pool %d: the standby is fenced: %v, and listed: %v", pool, fenced, listed)
		}
		for level, known := range map[wire.Level]clustermap.Rejection{wire.Level6: clustermap.RejectedNothing, wire.Level7: want} {
			if fs, err := clustermap.DecodeFSMap(w.s.FS.EncodeFor(level)); err != nil || fs.Ranks[0].Rejected != known {
				t.Errorf("pool %d: a peer of level %d gets %+v, %v", pool, level, fs, err)
			}
		}

		w.do(&MDSAssign{Daemon: daemon(3)})
		w.do(&MDSState{Instance: daemon(3).Instance, State: clustermap.RankReconnect})
		w.do(&MDSAssign{Daemon: daemon(4), Old: daemon(3).Instance})
		if got := w.s.FS.Ranks[0].Rejected; got != want {
			t.Errorf("pool %d: after a crash during recovery the mark is %d", pool, got)
		}
		w.do(&MDSState{Instance: daemon(4).Instance, State: clustermap.RankActive})
		if got := w.s.FS.Ranks[0].Rejected; got != clustermap.RejectedNothing {
			t.Errorf("pool %d: an active rank has the mark %d", pool, got)
		}
	}
}
