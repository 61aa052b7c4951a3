package monbackup

import (
	"fmt"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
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
