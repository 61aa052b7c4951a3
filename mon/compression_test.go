package mon

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

func compressionStage(t *testing.T, osds int) *stage {
	t.Helper()
	g := codingStage(t, osds)
	for id := range osds {
		g.reportCoding(id, wire.Level4, nil)
	}
	return g
}

func TestCompressedCopiesFollowThePoolsSize(t *testing.T) {
	g := compressionStage(t, 6)
	for _, c := range []struct{ command, refusal, after string }{
		{"compress yes", "compress is on or off", "off off"},
		{"compress off", "", "off off"},
		{"compress on", "", "1+2 on"},
		{"ec 1+1", "2 to 16 data shards", "1+2 on"},
		{"ec off", "set compress to off instead", "1+2 on"},
		{"size 4", "", "1+3 on"},
		{"size 6", "needs a size of 2 to 5", "1+3 on"},
		{"size 3", "", "1+2 on"},
		{"ec 4+2", "", "4+2 on"},
		{"compress off", "", "4+2 off"},
		{"compress on", "", "4+2 on"},
		{"ec off", "", "1+2 on"},
		{"compress off", "", "off off"},
		{"size 2", "", "off off"},
		{"compress on", "", "1+1 on"},
	} {
		g.wantAnswer("pool set data "+c.command, c.refusal)
		coding := g.s.OSD.Pools[DataPool].Coding
		if got := coding.Profile() + " " + coding.Compression.String(); got != c.after {
			t.Errorf("after %s: %s, want %s", c.command, got, c.after)
		}
	}
	g.wantAnswer("pool set "+g.s.OSD.Pools[MetaPool].Name+" compress on", "always replicated")
	g.wantAnswer("pool create one size=1 compress=on", "needs a size of 2 to 5")
	g.wantAnswer("pool create logs compress=on", "")
	g.wantAnswer("pool create bulk compress=on ec=4+2", "")
	for name, want := range map[string]string{"logs": "1+2", "bulk": "4+2"} {
		if p, _ := poolNamed(g.s.OSD, name); p.Coding.Profile() != want || !p.Coding.Compresses() || p.Coding.Domain != g.s.OSD.RuleOf(p.ID).Domain() {
			t.Errorf("pool %s has %+v", name, p.Coding)
		}
	}
}

func TestAPoolThatGrowsByItselfGetsAnotherCopy(t *testing.T) {
	g := compressionStage(t, 3)
	g.wantAnswer("pool create logs size=2 compress=on", "")
	pool, _ := poolNamed(g.s.OSD, "logs")
	next, err := g.s.Apply(&PoolGrow{Pool: pool.ID, Size: 3})
	if err != nil || next.OSD.Pools[pool.ID].Coding.Profile() != "1+2" {
		t.Errorf("%+v, %v", next.OSD.Pools[pool.ID], err)
	}
}

func TestCompressionBarsOlderOSDs(t *testing.T) {
	g := compressionStage(t, 3)
	g.wantAnswer("pool set data ec 2+1", "")
	g.reportCoding(1, wire.Level3, nil)
	g.wantAnswer("pool set data compress on", "needs version 0.4.0: upgrade osd.1")
	g.wantAnswer("pool create logs compress=on", "needs version 0.4.0: upgrade osd.1")
	g.reportCoding(1, wire.Level4, nil)

	late, err := g.l.setCoding("data", "compress", "on")
	if err != nil || LevelOf(late) != wire.Level4 {
		t.Fatalf("older monitors would take the change: %v", err)
	}
	boot := bootOf(1, 1, 2)
	boot.Level = wire.Level3
	booted, err := g.s.Apply(boot)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := booted.Apply(late); err == nil {
		t.Error("compression begins although an OSD has booted since the check")
	}

	g.wantAnswer("pool set data compress on", "")
	g.wantAnswer("pool set data compress off", "")
	if _, err := g.s.Apply(boot); err == nil || !strings.Contains(err.Error(), "uses compression") {
		t.Errorf("an older OSD boots: %v", err)
	}
	boot.Level = wire.Level4
	if _, err := g.s.Apply(boot); err != nil {
		t.Errorf("a current OSD: %v", err)
	}
}

// The profile 1+M is how a pool stores compressed copies. An administrator never asks for it.
func TestPoolSetAnswersWithWhatWasAsked(t *testing.T) {
	g := compressionStage(t, 6)
	for _, c := range []struct{ command, want string }{
		{"compress off", `leave pool "data" as it is`},
		{"compress on", `set compression of pool "data" to on`},
		{"compress on", `leave pool "data" as it is`},
		{"ec 4+2", `set erasure coding of pool "data" to 4+2, with compression on`},
		{"ec off", `set erasure coding of pool "data" to off, with compression on`},
		{"compress off", `set compression of pool "data" to off`},
	} {
		g.wantAnswer("pool set data "+c.command, "")
		reply, ok := g.sent[0].Msg.(*wire.MonCommandReply)
		if !ok {
			t.Fatalf("%s: got %T", c.command, g.sent[0].Msg)
		}
		var answer struct {
			Done string `json:"done"`
		}
		if err := json.Unmarshal(reply.JSON, &answer); err != nil || answer.Done != c.want {
			t.Errorf("%s: got %q (%v), want %q", c.command, answer.Done, err, c.want)
		}
	}
}
