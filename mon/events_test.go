package mon

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/base/eventlog"
	"github.com/capstan-fs/capstan/wire"
)

// historian applies changes as a monitor does, a microsecond apart.
type historian struct {
	t   *testing.T
	s   State
	now eventlog.Time
}

// apply returns the events of c.
func (h *historian) apply(c Change) (lines []string) {
	h.t.Helper()
	next, err := h.s.Apply(c)
	if err != nil {
		h.t.Fatal(err)
	}
	h.now++
	h.s = next.Logged(h.s, c, h.now)
	for _, e := range h.s.Events.Find(eventlog.Query{Since: h.now}).Events {
		lines = append(lines, e.Subject+" "+e.Text)
	}
	return lines
}

func (h *historian) expect(c Change, want ...string) {
	h.t.Helper()
	if got := h.apply(c); !slices.EqualFunc(got, want, strings.HasPrefix) {
		h.t.Errorf("%v: logged %q, want %q", c, got, want)
	}
}

func TestChangesBecomeEvents(t *testing.T) {
	h := &historian{t: t, s: running(t).s}
	osd := func(id int) wire.Instance { return inst(wire.KindOSD, id, 1) }
	mds := func(name string) clustermap.DaemonInfo {
		return clustermap.DaemonInfo{Name: name, Instance: inst(wire.KindMDS, int(name[0]), 1), Addr: name + ":1"}
	}
	h.expect(&OSDDown{ID: 0, Instance: osd(0), Reason: "silent"})
	if h.s.Events != nil {
		t.Fatal("there is a log before the upgrade is finalized")
	}
	h.expect(&Finalize{})
	h.expect(&OSDPlace{ID: 0}, "osd.0 out, because it has stayed down")
	h.expect(bootOf(0, 1, 2), "osd.0 up at", "osd.0 in")
	h.expect(&NoteOSD{OSDNote: wire.OSDNote{ID: 1, Instance: osd(1), Host: "node2", Device: "/dev/sdb", Reason: "EIO"}}, "osd.1 ended: EIO (/dev/sdb on node2)")
	h.expect(&OSDDown{ID: 1, Instance: osd(1), Reason: "reported by 2"}, "osd.1 down: 2 of its peers got no answer (/dev/sdb on node2)")
	h.expect(&MDSAssign{Daemon: mds("a")}, "rank 0 taken by mds.a at a:1")
	h.expect(&MDSState{Instance: mds("a").Instance, State: clustermap.RankActive}, "rank 0 active on mds.a")
	h.expect(&MDSStandby{Daemon: mds("b")}, "mds.b up as a standby")
	h.expect(&MDSAssign{Daemon: mds("b"), Old: mds("a").Instance}, "rank 0 failover from mds.a, which no longer answered, to mds.b")
	h.expect(&Block{Instance: mds("b").Instance, Reason: "its process ended", Clean: true}, "rank 0 failed on mds.b: its process ended")
	evict := &Block{Instance: inst(wire.KindClient, 7, 1), Reason: "too slow"}
	h.expect(evict, evict.Instance.String()+" evicted: too slow")
	h.expect(evict)
	h.apply(&LogEvents{At: h.now, Raised: []eventlog.Warning{{Code: "OSD_DOWN", Subject: "osd.1"}}})

	restored, err := DecodeState(h.s.Encode())
	if err != nil || !reflect.DeepEqual(restored.Events, h.s.Events) || LevelOf(&LogEvents{}) != wire.Level3 {
		t.Errorf("a snapshot has %+v: %v", restored.Events, err)
	}
}

func TestTheEventsOfARackComeWithItsBatch(t *testing.T) {
	h, down := &historian{t: t, s: bootstrapped(t)}, &Batch{}
	h.apply(&Finalize{})
	var want []string
	for id := range 100 {
		boot := siteBoot(wire.OSDID(id), 1)
		h.apply(&OSDBoot{OSDBoot: boot})
		down.Records = append(down.Records, EncodeChange(&OSDDown{ID: boot.ID, Instance: boot.Instance, Reason: fmt.Sprint("reason ", id)}))
		want = append(want, fmt.Sprintf("osd.%d down: reason %[1]d (on %s)", id, boot.Host))
	}
	h.expect(down, want...)
}
