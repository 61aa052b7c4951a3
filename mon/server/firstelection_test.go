package server_test

import (
	"os"
	"path/filepath"
	"testing"
)

// a and b have a change and c lags. After a power cut b has an older image, so b and c are a majority
// without the change. Either may stand first, so several rounds give them their chance.
func TestOlderImageElectsNobodyWithoutAChange(t *testing.T) {
	q := newTrio(t)
	q.start("a", "b", "c")
	for nonce := uint64(1); nonce <= 3; nonce++ {
		q.leader()
		q.stop("b")
		image, store := t.TempDir(), filepath.Join(q.dir, "b")
		noError(t, os.CopyFS(image, os.DirFS(store)))
		q.start("b")
		q.stop("c")
		mustFence(t, q.client(), nonce)
		q.stop("a")
		q.stop("b")
		q.wipe("b")
		noError(t, os.CopyFS(store, os.DirFS(image)))

		q.start("b", "c", "a")
		if leader := q.leader(); !fenced(q.up[leader].State().OSD, nonce) {
			t.Fatalf("round %d: mon.%s leads without the change", nonce, leader)
		}
	}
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
