package mon

import (
	"encoding/json"
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

func TestReportShowsTheStateAtItsRequest(t *testing.T) {
	g := racked(t, true, "", "", "")
	g.converge(1 << 20)
	report := g.l.Report(&wire.MonCommand{Args: []byte(`["df"]`)})
	g.converge(1 << 30)
	var pools []PoolUsage
	if err := json.Unmarshal(report().(*wire.MonCommandReply).JSON, &pools); err != nil {
		t.Fatal(err)
	}
	if data := pools[1]; data.Stored != 64<<20 || data.Avail>>30 != 972 { // 95 % of 1 TiB
		t.Errorf("the data pool is %+v", data)
	}
	if g.l.Report(&wire.MonCommand{Args: []byte(`["osd","out","1"]`)}) != nil {
		t.Error("a change is answered from a copy")
	}
}
