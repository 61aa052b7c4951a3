package repair

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/fsck"
	"github.com/capstan-fs/capstan/fsck/walk"
	"github.com/capstan-fs/capstan/internal/base/checkstate"
	"github.com/capstan-fs/capstan/internal/testkit/errtest"
	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

func (pt *fixture) fsck(opt FsckOptions) *walk.Report {
	pt.Helper()
	rep, _, err := Fsck(pt.Context(), pt.l.Env, opt)
	if err != nil {
		pt.Fatal(err)
	}
	return rep
}

// Between the two runs, the damage that the first has read is repaired. Then another daemon takes the rank
// and changes the tree.
func TestAResumedCheckAgreesWithAFreshOne(t *testing.T) {
	pt := newFixture(t)
	pt.header(pt.ino["sub"], func(h *mds.HeaderRecord) { h.Entries++ })
	opt := FsckOptions{StateDir: filepath.Join(t.TempDir(), "state")}
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	_, _, err := Fsck(ctx, pt.l.Env, FsckOptions{StateDir: opt.StateDir, Progress: func(what string, _, _ int) {
		if what == "listing data" {
			interrupt()
		}
	}})
	errtest.Contains(t, err, "the same command resumes")
	if rep, err := pt.repair(filepath.Join(t.TempDir(), "undo"), nil); err != nil || rep.Exit() != walk.ExitRepaired {
		t.Fatalf("%+v, %v", rep, err)
	}
	pt.runMDS("b", clustermap.RankActive)
	cl := pt.dial()
	_, err = cl.Mknod(&client.Caller{}, wire.RootIno, "after", client.Make{Mode: 0o040755})
	if err := errors.Join(err, cl.Sync(t.Context())); err != nil {
		t.Fatal(err)
	}

	resumed := pt.fsck(opt)
	if _, err := os.Stat(filepath.Join(opt.StateDir, checkstate.FileName)); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the state is left: %v", err)
	}
	fresh := pt.fsck(opt)
	if resumed.Reused == 0 || fresh.Reused > 0 || resumed.Sum != fresh.Sum || len(resumed.Findings)+resumed.Rechecked > 0 {
		t.Errorf("resumed: %+v\nfresh: %+v", resumed, fresh)
	}
}

func TestOnlyAWholeCheckTakesAState(t *testing.T) {
	pt := newFixture(t)
	for _, opt := range []FsckOptions{{Repair: true}, {Undo: "log"}, {Path: "/d"}} {
		opt.StateDir = t.TempDir()
		_, _, err := Fsck(t.Context(), pt.l.Env, opt)
		errtest.Contains(t, err, "--state is only for")
	}
}

func TestALossOrAnOlderMonitorEndsAHistory(t *testing.T) {
	led := func(id uint64) []clustermap.Era {
		return []clustermap.Era{{First: 1, Leadership: clustermap.Leadership{ID: id}}}
	}
	of := func(m *clustermap.OSDMap) history { return func() *clustermap.OSDMap { return m } }
	saved := of(&clustermap.OSDMap{Epoch: 5, Eras: led(1)}).Origin()
	for name, c := range map[string]struct {
		now  *clustermap.OSDMap
		want bool
	}{
		"an election":     {&clustermap.OSDMap{Epoch: 9, Eras: append(led(1), clustermap.Era{First: 6, Leadership: clustermap.Leadership{ID: 2}})}, true},
		"an older epoch":  {&clustermap.OSDMap{Epoch: 4, Eras: led(1)}, false},
		"another history": {&clustermap.OSDMap{Epoch: 9, Eras: led(2)}, false},
		"a lost PG":       {&clustermap.OSDMap{Epoch: 9, Eras: led(1), Losses: []clustermap.Loss{{Epoch: 8}}}, false},
	} {
		if got := of(c.now).Continues(saved); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

// The probes must agree with what real OSDs list and read, or a recheck would drop true findings.
func TestOneReadingConfirmsDamageAtRest(t *testing.T) {
	pt := newFixture(t)
	pt.data(pt.ino["f"], 3, "beyond", 0)
	pt.do(pt.index(pt.ino["hard"]), wire.ObjOp{Kind: wire.ObjOmapSet, Pairs: []wire.KV{{Key: mds.IndexKey(pt.ino["hard"]), Val: []byte("bad")}}})
	pt.do(wire.ObjectID{Pool: pt.p.DataPool, Name: "foreign"}, wire.ObjOp{Kind: wire.ObjWrite, Data: []byte("x")})
	pt.put(pt.ino["sub"], "g", []byte("bad"))
	offline := pt.check()
	pt.p.Live = true
	online := pt.check()
	if texts(online) != texts(offline) || online.Readings != 1 || online.Rechecked != len(offline.Findings) {
		t.Errorf("%d readings found:\n%s\nwant:\n%s", online.Readings, texts(online), texts(offline))
	}
	for _, code := range []fsck.Code{fsck.DataBeyond, fsck.IndexWrong, fsck.ObjectUnknown, fsck.DentryUnreadable, fsck.DataOrphan, fsck.IndexStale} {
		if !slices.ContainsFunc(online.Findings, func(f fsck.Finding) bool { return f.Code == code }) {
			t.Errorf("no %s in:\n%s", code, texts(online))
		}
	}
}
