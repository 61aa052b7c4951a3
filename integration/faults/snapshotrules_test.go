package faults

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/integration/internal/site"
	"github.com/capstan-fs/capstan/integration/internal/sys"
	"github.com/capstan-fs/capstan/mds"
)

// checkSnapshotRules runs the chain at full speed on two ranks. It adds the changes and faults that
// matter only at a moment which random faults rarely meet.
func checkSnapshotRules(t *testing.T) {
	cl := newCluster(t, "", site.Options{Ranks: 2, Settings: `revoke_deadline = "5m"`, Limit: 10 * time.Minute})
	w := newWorkload(t, 1, time.Millisecond)
	ch := startChain(cl, w)
	for range 12 {
		w.awaitProgress()
	}
	w.stop()
	changeAfterSnapshot(cl)
	ch.restartRankAfterSnapshot(cl)
	freezeWithSilentWriter(cl)
	cl.clients[0].remount()
	ch.finish(cl, cl.clients[0])
	cl.Admin.Must("capstan fsck")
}

// changeAfterSnapshot overwrites a file that has left the tree (SN5), and one that has stayed open (SN6).
func changeAfterSnapshot(cl *cluster) {
	t, a, b := cl.t, cl.clients[0], cl.clients[1]
	old, changed := bytes.Repeat(encode(1), 8192), bytes.Repeat(encode(2), 8192)
	must(t, errors.Join(a.mkdir("tree"), a.put("tree/moved", old)))
	must(t, a.with("tree/open", creating, func(f file) error {
		return errors.Join(f.writeSynced(0, old), b.mkdir("tree/.snap/s"), f.writeSynced(0, changed))
	}))
	must(t, errors.Join(a.rename("tree/moved", "moved"), b.put("moved", changed)))
	for _, name := range []string{"tree/.snap/s/open", "tree/.snap/s/moved"} {
		got, err := b.get(name, len(old))
		must(t, err)
		if !bytes.Equal(got, old) {
			t.Fatalf("%s has changed from %.8x to %.8x", name, old, got)
		}
	}
	must(t, a.do(sys.Call{Verb: sys.Rmdir, Path: "tree/.snap/s"}))
}

// restartRankAfterSnapshot changes files on a rank that knows the last snapshot only from storage (SN3).
func (ch *chain) restartRankAfterSnapshot(cl *cluster) {
	must(cl.t, ch.snapshotter(cl.clients[0])(rand.New(rand.NewPCG(1, 0))))
	addr := cl.AwaitHealthy().Ranks[1].Addr
	i := slices.IndexFunc(cl.Servers, func(s *site.Server) bool { return strings.HasPrefix(addr, s.IP+":") })
	cl.Servers[i].Signal(site.MDSProcess, syscall.SIGKILL)
	for n := range uint64(2 * len(chainFiles)) {
		must(cl.t, ch.writer(cl.clients[n%2], n%2)(nil))
	}
	cl.AwaitHealthy()
	cl.Admin.Must("capstan fsck") // which makes the ranks store their directories
}

// freezeWithSilentWriter wants a snapshot to wait for a paused mount (SN6), and updates to go on (SN8). Two
// writers of one file buffer nothing, so the paused one is not needed before the freeze.
func freezeWithSilentWriter(cl *cluster) {
	t, live, silent := cl.t, cl.clients[0], cl.clients[1]
	must(t, errors.Join(live.mkdir("frozen"), live.mkdir("frozen/updates")))
	var files []file
	for _, c := range cl.clients {
		f, err := c.open("frozen/shared", creating)
		must(t, err)
		files = append(files, f)
	}
	for n := range 20 {
		must(t, files[n%2].writeSynced(1<<20, encode(1)))
	}
	resume := silent.Pause(site.MountProcess)
	defer resume()
	taken := make(chan error, 1)
	go func() { taken <- live.mkdir("frozen/.snap/s") }()
	w := newWorkload(t, 1, 100*time.Millisecond)
	w.add("updates during a freeze", live, func(rng *rand.Rand) error {
		return live.put(fmt.Sprint("frozen/updates/", rng.Uint64()), nil)
	})
	for range 10 {
		w.awaitProgress()
	}
	w.stop()
	if len(taken) > 0 {
		t.Fatalf("the snapshot did not wait for its paused writer: %v", <-taken)
	}
	resume()
	must(t, errors.Join(<-taken, files[0].do(sys.Close, 0), files[1].do(sys.Close, 0),
		live.do(sys.Call{Verb: sys.Rmdir, Path: "frozen/.snap/s"})))
}

// TestSeededSnapshotBugs runs checkSnapshotRules on broken daemons. It must fail with the bug's symptom.
func TestSeededSnapshotBugs(t *testing.T) {
	onRequest(t, "fault-bugs")
	const (
		wrongContents = `has changed from|and was taken between`
		wrongDiff     = `the diff of .* misses`
		attempts      = 3 // most of the bugs show only if the timing is right
	)
	for rule, seeded := range map[string]struct {
		bug     mds.Fault
		symptom string
	}{
		"SN1": {mds.FaultSnapUnstored, wrongContents + "|" + wrongDiff},
		"SN2": {mds.FaultSnapUnmarked, wrongContents},
		"SN3": {mds.FaultSnapTableUnread, wrongContents},
		"SN4": {mds.FaultSnapPurged, wrongContents},
		"SN5": {mds.FaultSnapMovedOut, wrongContents},
		"SN6": {mds.FaultSnapWritersGoOn, wrongContents + `|did not wait for its paused writer`},
		"SN7": {mds.FaultSnapUntrimmed, `SNAPSHOT_LEFTOVER`},
		"SN8": {mds.FaultSnapNeverThaws, `no progress.*during a freeze`},
		"SN9": {mds.FaultSnapStatsLag, wrongDiff},
	} {
		t.Run(rule, func(t *testing.T) {
			t.Parallel()
			for range attempts {
				cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run", "^TestFaults$/^snapshots$")
				cmd.Env = append(os.Environ(), fmt.Sprintf("CAPSTAN_SEEDED_BUGS=%d", seeded.bug))
				out, err := cmd.CombinedOutput()
				found := regexp.MustCompile(`.*(` + seeded.symptom + `).*`).Find(out)
				if err != nil && found != nil {
					t.Logf("caught: %s", found)
					return
				}
				t.Logf("the check ended with %v, and without %q:\n%s", err, seeded.symptom, out)
			}
			t.Errorf("not caught in %d attempts", attempts)
		})
	}
}
