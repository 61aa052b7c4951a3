package mon

import (
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

func TestSnapshotsBarOlderDaemons(t *testing.T) {
	g := running(t)
	s, err := g.s.Apply(&AllowSnapshots{OSDEpoch: g.s.OSD.Epoch, FSEpoch: g.s.FS.Epoch})
	if err != nil {
		t.Fatal(err)
	}
	boot := &OSDBoot{OSDBoot: wire.OSDBoot{ID: 1, UUID: s.OSD.OSDs[1].UUID, Instance: inst(wire.KindOSD, 1, 9)}}
	if _, err := s.Apply(boot); err == nil || !strings.Contains(err.Error(), "upgrade osd.1") {
		t.Errorf("an older OSD boots: %v", err)
	}
	boot.Level = wire.Level3
	if _, err := s.Apply(boot); err != nil {
		t.Errorf("a current OSD: %v", err)
	}
	if format := (&Leader{state: s}).leastFormat(0); format != snapshotFormat {
		t.Errorf("an MDS of format %d may get a rank", format)
	}
}
