package monbackup

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/crush"
	"github.com/capstan-fs/capstan/internal/shell/mapfile"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/wire"
)

// afterEarlyImage returns the copies of two OSDs. osd.0 has run under an image from before osd.1 joined,
// and has then refused the map.
func afterEarlyImage(t *testing.T) (*Recovery, []mapfile.Copy) {
	s := mon.Empty()
	image, cluster := s.OSD.Next(), s.OSD.Next()
	image.SetMaker(clustermap.Leadership{ID: 1, Began: 200})
	image.OSDs[0] = clustermap.OSD{ID: 0, UUID: wire.UUID{1}}
	cluster.SetMaker(clustermap.Leadership{ID: 2, Began: 100})
	cluster.OSDs[0] = clustermap.OSD{ID: 0, UUID: wire.UUID{1}, RefusesMap: true}
	cluster.OSDs[1] = clustermap.OSD{ID: 1, UUID: wire.UUID{2}}
	s.OSD = cluster
	copies := []mapfile.Copy{
		{Owner: wire.Member{ID: 0, UUID: wire.UUID{1}}, OSD: image, FS: s.FS},
		{Owner: wire.Member{ID: 1, UUID: wire.UUID{2}}, OSD: cluster, FS: s.FS},
	}
	r := NewRecovery(s)
	for _, c := range copies {
		if err := r.Add(c); err != nil {
			t.Fatal(err)
		}
	}
	return r, copies
}

func TestARestoreDoesNotContinueAnEarlyImageUnasked(t *testing.T) {
	r, copies := afterEarlyImage(t)
	if err := copies[0].CheckSuccessor(copies[1].OSD); err == nil || !strings.Contains(err.Error(), "this OSD has probably run under") {
		t.Errorf("the refusal is %v", err)
	}
	if _, err := r.State(nil); err == nil || !strings.Contains(err.Error(), "does not know osd.1") {
		t.Errorf("the restore answers %v", err)
	}
}

func TestARestoreKeepsTheChosenHistoryAndFencesTheOther(t *testing.T) {
	for _, c := range []struct {
		name       string
		kept       int
		imageAhead wire.Epoch
	}{{"the image", 0, 0}, {"the cluster", 1, 0}, {"the cluster, behind the image", 1, 50}} {
		t.Run(c.name, func(t *testing.T) {
			r, copies := afterEarlyImage(t)
			copies[0].OSD.Epoch += c.imageAhead
			if err := r.Add(copies[0]); err != nil {
				t.Fatal(err)
			}
			kept, rejected := copies[c.kept], copies[1-c.kept]
			s, err := r.State([]string{fmt.Sprintf("osd.%d", rejected.Owner.ID)})
			if err != nil {
				t.Fatal(err)
			}
			if err := kept.CheckSuccessor(s.OSD); err != nil || s.OSD.OSDs[kept.Owner.ID].Readmitted() {
				t.Errorf("the kept OSD is %+v, and says %v", s.OSD.OSDs[kept.Owner.ID], err)
			}
			if !s.OSD.Diverges(rejected.OSD) {
				t.Error("a mount with the rejected map is not fenced")
			}
			if o := s.OSD.OSDs[rejected.Owner.ID]; !s.OSD.StoreGone(rejected.Owner) && !o.ReadmittedFrom(rejected.OSD.Seen()) {
				t.Errorf("the rejected OSD is %+v", o)
			}
		})
	}
}

// osd.1 has been down since the refusal that the first restore ended in favour of osd.0, and so has osd.0.
func TestASecondRestoreContinuesTheFirst(t *testing.T) {
	r, copies := afterEarlyImage(t)
	copies[0].OSD.OSDs[1] = copies[1].OSD.OSDs[1]
	s, err := r.State(nil)
	if err != nil || !s.OSD.OSDs[1].ReadmittedFrom(copies[1].OSD.Seen()) {
		t.Fatalf("the first restore gives %+v: %v", s.OSD, err)
	}
	s.OSD = s.OSD.Next()
	s.OSD.OSDs[2] = clustermap.OSD{ID: 2, UUID: wire.UUID{3}}
	again := NewRecovery(s)
	for _, c := range copies {
		if err := again.Add(c); err != nil {
			t.Fatal(err)
		}
	}
	if s, err = again.State([]string{"osd.2"}); err != nil || len(s.OSD.OSDs) != 3 {
		t.Errorf("the second restore gives %+v: %v", s.OSD, err)
	}
}

// osd.1 has been down since the refusal, and osd.0 since shortly after the restore that ended it.
func TestARefusalThatHasEndedDecidesNoLaterRestore(t *testing.T) {
	r, copies := afterEarlyImage(t)
	s, err := r.State([]string{"osd.0"})
	if err != nil {
		t.Fatal(err)
	}
	s.OSD.OSDs[0] = clustermap.OSD{ID: 0, UUID: wire.UUID{1}}
	copies[0].OSD = s.OSD
	s.OSD = s.OSD.Next()
	s.OSD.OSDs[2] = clustermap.OSD{ID: 2, UUID: wire.UUID{3}}
	again := NewRecovery(s)
	for _, c := range copies {
		if err := again.Add(c); err != nil {
			t.Fatal(err)
		}
	}
	if s, err = again.State([]string{"osd.2"}); err != nil || len(s.OSD.OSDs) != 3 {
		t.Errorf("the second restore has the OSDs %v: %v", s.OSD.OSDIDs(), err)
	}
}

// afterEncoding returns the copies of three servers. The last has encoded the pool as 2+1, and refuses the
// monitors. So many of the others have gone on from images, with higher epochs.
func afterEncoding(t *testing.T, images int) (backup mon.State, copies []mapfile.Copy) {
	backup, err := mon.Empty().Apply(&mon.Bootstrap{Cluster: wire.UUID{1}, Size: 3, MinSize: 2, MetaPGs: 1, DataPGs: 1})
	if err != nil {
		t.Fatal(err)
	}
	common := backup.OSD.Next()
	for id := range wire.OSDID(3) {
		common.OSDs[id] = clustermap.OSD{ID: id, UUID: wire.UUID{byte(id + 1)}, In: true, Reweight: crush.One}
		at := crush.Location{Root: "default", Host: fmt.Sprint("node", id)}
		if common.Crush, err = common.Crush.WithDevice(crush.Device{ID: int32(id), Weight: crush.One}, at); err != nil {
			t.Fatal(err)
		}
	}
	common.PGs[wire.PGID{Pool: mon.DataPool}] = clustermap.PGConfig{Interval: 1, InSync: []wire.Member{{ID: 0, UUID: wire.UUID{1}}, {ID: 2, UUID: wire.UUID{3}}}}
	first, second := common.Next(), common.Next()
	first.SetMaker(clustermap.Leadership{ID: 1, Began: 100})
	pool := first.Pools[mon.DataPool]
	pool.Coding = clustermap.Coding{K: 2, M: 1}
	first.Pools[mon.DataPool] = pool
	second.SetMaker(clustermap.Leadership{ID: 2, Began: 200})
	second.Epoch += 50
	second.OSDs[2] = clustermap.OSD{ID: 2, UUID: wire.UUID{3}, RefusesMap: true, RefusedAt: first.Epoch, RefusedUnder: 1}
	backup.OSD = second
	for id := range 3 {
		c := mapfile.Copy{Owner: wire.Member{ID: wire.OSDID(id), UUID: wire.UUID{byte(id + 1)}}, OSD: first, FS: backup.FS}
		if id < images {
			c.OSD = second
		}
		copies = append(copies, c)
	}
	return backup, copies
}

func restore(t *testing.T, backup mon.State, copies []mapfile.Copy, without ...string) (*Recovery, *clustermap.OSDMap) {
	t.Helper()
	r := NewRecovery(backup)
	for _, c := range copies {
		if err := r.Add(c); err != nil {
			t.Fatal(err)
		}
	}
	s, err := r.State(without)
	if err != nil {
		t.Fatal(err)
	}
	return r, s.OSD
}

func TestARestoreReadmitsNoMoreHoldersThanAPoolCanSpare(t *testing.T) {
	backup, copies := afterEncoding(t, 1)
	r, m := restore(t, backup, copies)
	if err := r.CheckShards(m); err != nil || m.PGs[wire.PGID{Pool: mon.DataPool}].Rewound == 0 {
		t.Errorf("with one image, the PG is %+v: %v", m.PGs[wire.PGID{Pool: mon.DataPool}], err)
	}
	r, m = restore(t, backup, slices.Delete(copies, 1, 2), "osd.1")
	if err := r.CheckShards(m); err == nil {
		t.Error("one image and one dead disk are accepted")
	}
	backup, copies = afterEncoding(t, 2)
	r, m = restore(t, backup, copies)
	if err := r.CheckShards(m); err == nil || !strings.Contains(err.Error(), "--without osd.0,osd.1 --force") {
		t.Errorf("with two images: %v", err)
	}
	out := m.Clone()
	o := out.OSDs[0]
	o.In = false
	out.OSDs[0] = o
	if err := r.CheckShards(out); err == nil {
		t.Error("two images are accepted if one OSD is out")
	}
}

// The operator has readmitted osd.2 while it was stopped, to copy the files of the monitors' history.
func TestARestoreCanGoBackToAReadmittedOSDThatHasNotStarted(t *testing.T) {
	backup, copies := afterEncoding(t, 2)
	o := backup.OSD.OSDs[2]
	o.RefusesMap = false
	backup.OSD.OSDs[2] = o
	if _, m := restore(t, backup, copies, "osd.0"); m.Diverges(backup.OSD) {
		t.Error("the monitors' history is rejected, although osd.1 is kept")
	}
	for _, ahead := range []wire.Epoch{0, 100} { // either history may have the higher epoch
		copies[2].OSD.Epoch += ahead
		_, m := restore(t, backup, copies, "osd.0", "osd.1")
		if got := m.ReadmittedOSDs(); m.Diverges(copies[2].OSD) || !slices.Equal(got, []wire.OSDID{0, 1}) {
			t.Errorf("the restore readmits %v", got)
		}
		if cfg := m.PGs[wire.PGID{Pool: mon.DataPool}]; len(cfg.InSync) != 1 || m.Epoch < backup.OSD.Epoch+epochGap {
			t.Errorf("in epoch %d, the PG is %+v", m.Epoch, cfg)
		}
	}
}
