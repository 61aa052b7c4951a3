package monc

import (
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

// A client that reconnects may have the next map from the old connection when the new one sends
// the change before it. It must say so: the monitor counts what it has sent as had, and such a
// client would never hear of another map.
func TestAChangeThatDoesNotFitIsNotPassedOver(t *testing.T) {
	c := &Client{}
	c.maps.init()
	at := func(e wire.Epoch) *clustermap.OSDMap {
		m := (&clustermap.OSDMap{}).Clone()
		m.Cluster, m.Epoch = wire.UUID{1}, e
		return m.Seal()
	}
	if err := c.takeMaps(&wire.MonMaps{OSDFull: at(5).Encode()}); err != nil {
		t.Fatal(err)
	}
	change := &wire.MonMaps{OSDBase: 5, OSDDelta: at(6).EncodeDelta(at(5))}
	if err := c.takeMaps(change); err != nil || c.OSDMap().Epoch != 6 {
		t.Fatal(err, c.OSDMap().Epoch)
	}
	if err := c.takeMaps(&wire.MonMaps{OSDBase: 5, OSDDelta: at(7).EncodeDelta(at(5))}); err == nil {
		t.Error("the change from 5 to 7 is passed over, and nobody is asked again")
	}
	if err := c.takeMaps(&wire.MonMaps{OSDFull: at(7).Encode()}); err != nil || c.OSDMap().Epoch != 7 {
		t.Error(err, c.OSDMap().Epoch)
	}
}

// A monitor sends its MonMap once on a connection, also if the client then asks for whole maps.
func TestTheMonMapIsTakenBesideAChangeThatDoesNotFit(t *testing.T) {
	c := &Client{}
	c.maps.init()
	mons := &clustermap.MonMap{Epoch: 3, Mons: []clustermap.MonInfo{{Name: "a", Addr: "mem:mon.a"}}}
	if err := c.takeMaps(&wire.MonMaps{OSDBase: 5, OSDDelta: []byte{0}, MonMap: mons.Encode()}); err == nil {
		t.Fatal("the change is taken")
	}
	if got := c.MonMap(); got == nil || got.Epoch != mons.Epoch {
		t.Errorf("the MonMap is %+v", got)
	}
}

func TestEarlierMapsAreTakenOnlyFromAnotherHistory(t *testing.T) {
	c := &Client{}
	c.maps.init()
	for _, step := range []struct {
		leader     uint64
		sent, want wire.Epoch
	}{{1, 50, 50}, {1, 40, 50}, {2, 40, 40}} {
		osds, fs := (&clustermap.OSDMap{}).Clone(), (&clustermap.FSMap{}).Clone()
		osds.Epoch, fs.Epoch = step.sent, step.sent
		osds.Eras = []clustermap.Era{{First: 10, Leadership: clustermap.Leadership{ID: step.leader}}}
		if err := c.takeMaps(&wire.MonMaps{OSDFull: osds.Seal().Encode(), FSMap: fs.Encode()}); err != nil {
			t.Fatal(err)
		}
		if c.OSDMap().Epoch != step.want || c.FSMap().Epoch != step.want {
			t.Errorf("after %+v, the epochs are %d and %d", step, c.OSDMap().Epoch, c.FSMap().Epoch)
		}
	}
}
