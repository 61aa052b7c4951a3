package daemon

import (
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/crush"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/wire"
)

// Another OSD may fail, or be converted by a second administrator, after the command has checked.
func TestAStoreIsKeptIfTheClusterCannotSpareIt(t *testing.T) {
	for name, c := range map[string]struct {
		inSync []wire.OSDID
		down   wire.OSDID
		want   string
	}{
		"two other replicas":       {[]wire.OSDID{0, 1, 2}, 0, ""},
		"dropped already":          {[]wire.OSDID{1, 2}, 0, ""},
		"another is being filled":  {[]wire.OSDID{0, 1}, 0, "has 1 other replicas in sync, and needs 2"},
		"the last replica":         {[]wire.OSDID{0}, 0, "has 0 other replicas"},
		"a holder of shards fails": {[]wire.OSDID{0, 1, 2}, 3, "osd.3 is down too"},
	} {
		m := &clustermap.OSDMap{OSDs: map[wire.OSDID]clustermap.OSD{}, Pools: map[uint32]clustermap.Pool{1: {ID: 1, Size: 3, MinSize: 2, PGNum: 1}}}
		for id := range wire.OSDID(4) {
			m.OSDs[id] = clustermap.OSD{ID: id, In: true, Up: id != 0 && id != c.down}
			var err error
			at := crush.Location{Root: mon.RootName, Host: string(rune('a' + id))}
			if m.Crush, err = m.Crush.WithDevice(crush.Device{ID: int32(id), Weight: crush.One}, at); err != nil {
				t.Fatal(err)
			}
		}
		var pg clustermap.PGConfig
		for _, id := range c.inSync {
			pg.InSync = append(pg.InSync, clustermap.Member{ID: id})
		}
		m.PGs = map[wire.PGID]clustermap.PGConfig{{Pool: 1}: pg}
		if err := checkSpare(m, 0); (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want %q", name, err, c.want)
		}
	}
}
