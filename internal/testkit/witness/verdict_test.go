package witness

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
)

var (
	listed            = Fate{Losses: []Loss{{Path: "/f", What: "data"}}}
	listedForSnapshot = Fate{Losses: []Loss{{Path: "/f", What: "snapshot"}}}
)

func expectRule(t *testing.T, name string, err error, want string) {
	t.Helper()
	if (err == nil) != (want == "") || !strings.HasPrefix(fmt.Sprint(err), want) {
		t.Errorf("%s: got %v, want %q", name, err, want)
	}
}

func TestOnlyUnsyncedDataMayBeLost(t *testing.T) {
	for name, c := range map[string]struct {
		r         *record
		fate      Fate
		got, rule string
	}{
		"whole":                 {&record{synced: 2}, Fate{}, "data", ""},
		"short":                 {&record{synced: 2}, Fate{}, "da", "silent loss"},
		"short and listed":      {&record{synced: 2}, listed, "da", ""},
		"listed for a snapshot": {&record{}, listedForSnapshot, "", "silent loss"},
		"short after a crash":   {&record{synced: 2}, Fate{Crashed: true}, "da", ""},
		"synced and listed":     {&record{synced: 4}, listed, "da", "synced data"},
		"synced, then a crash":  {&record{synced: 4}, Fate{Crashed: true}, "daxx", "synced data"},
		"neither version":       {&record{old: []byte("old")}, listed, "", "synced data"},
		"a needless error":      {&record{err: syscall.EIO}, Fate{}, "data", "failed call"},
	} {
		c.r.path = "f"
		c.r.data = []byte("data")
		expectRule(t, name, c.r.judge([]byte(c.got), c.fate, false), c.rule)
	}
}

func TestAGapMustBeNamed(t *testing.T) {
	r := &record{path: "f", data: []byte("data")}
	f := &Files{visit: Snapshot, seen: map[*record][]byte{r: nil}}
	expectRule(t, "unlisted", f.judgeVisit(r, Fate{}), "silent gap")
	expectRule(t, "listed", f.judgeVisit(r, listedForSnapshot), "")
	expectRule(t, "not in the events", listed.CheckEvents("evicted"), "no event")
	expectRule(t, "in the events", listed.CheckEvents("lost /f"), "")
}

func TestAChangeCostsOnlyTheVisitedProgram(t *testing.T) {
	f := &Files{visit: Change, folders: []*folder{{path: "a"}}, changed: []string{"/a/log"}}
	cut := Fate{Losses: []Loss{{Path: "/a/log"}}}
	if !f.visitExplains(Loss{Path: "/a/f"}, cut) || f.visitExplains(Loss{Path: "/b/f"}, cut) || f.visitExplains(Loss{Path: "/a/f"}, Fate{}) {
		t.Error("the wrong losses are explained")
	}
	expectRule(t, "unlisted", (&record{path: "a/f", data: []byte("data")}).judge(nil, cut, true), "silent loss")
}
