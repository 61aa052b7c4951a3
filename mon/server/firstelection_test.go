package server_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/mon/server"
)

// a and b have a change and c lags. After a power cut b has an older image, so b and c are a majority
// without the change.
func TestOlderImageElectsNobodyWithoutAChange(t *testing.T) {
	q := newTrio(t)
	q.start("a", "b", "c")
	mustFence(t, q.client(), 1)
	q.stop("b")
	image, store := t.TempDir(), filepath.Join(q.dir, "b")
	noError(t, os.CopyFS(image, os.DirFS(store)))
	q.start("b")
	q.stop("c")
	mustFence(t, q.client(), 2)
	q.stop("a")
	q.stop("b")
	q.wipe("b")
	noError(t, os.CopyFS(store, os.DirFS(image)))

	undo := server.NeverTireOfTheFirstElection()
	q.start("b", "c")
	time.Sleep(time.Second) // their chance to elect one of them
	q.start("a")
	undo()
	if leader := q.leader(); !fenced(q.up[leader].State().OSD, 2) {
		t.Fatalf("mon.%s leads without the change", leader)
	}

	for _, name := range []string{"a", "b", "c"} {
		q.stop(name)
	}
	q.start("a", "b") // they do not wait for c for ever
	q.leader()
}

func TestMonitorKeepsItsIdentityWithoutTheFileMember(t *testing.T) {
	q := newTrio(t)
	q.start("a", "b", "c")
	mustFence(t, q.client(), 1)
	q.stop("b")
	q.wipe("b")
	q.start("b")
	q.waitVoter("b")
	member := q.up["b"].Member()
	q.stop("b")
	noError(t, os.Remove(filepath.Join(q.dir, "b", "member")))
	q.start("b")
	if got := q.up["b"].Member(); got != member {
		t.Errorf("%s has come back as %s", member, got)
	}
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
