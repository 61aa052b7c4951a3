package faults

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/integration/internal/site"
)

// Each checker accepts the local file system, and objects once a synced write is undone.
func TestCheckersNoticeLostWrites(t *testing.T) {
	dir := t.TempDir()
	c := &client{Client: &site.Client{Host: site.Host{Node: &harness.Node{Name: "local"}}}, agent: startAgent(t, dir), t: t}
	undo := func(path string, data []byte) { must(t, os.WriteFile(filepath.Join(dir, path), data, 0o644)) }
	objects := func(what string, err error) {
		t.Helper()
		if _, ok := errors.AsType[violation](err); !ok {
			t.Errorf("%s: got %v, want a violation", what, err)
		}
	}

	files := &syncedFiles{dir: "."}
	must(t, errors.Join(files.writer(c)(nil), files.verifyAll(c)))
	undo("1", nil)
	objects("an emptied file", files.verifyAll(c))

	counter := newLockedCounter(c, "counter", flock)
	increment := counter.incrementer(c)
	must(t, errors.Join(increment(nil), increment(nil)))
	undo("counter", encode(1))
	objects("a lost increment", increment(nil))

	r := newRegister(c, "register", overwrite)
	must(t, errors.Join(r.write(c), r.check(c), r.write(c), r.check(c)))
	undo("register", encode(1))
	objects("a stale value", r.check(c))

	ch := newChain(c)
	must(t, errors.Join(ch.writer(c, 0)(nil), ch.writer(c, 1)(nil)))
	taken := &chainSnapshot{path: "chain", first: 5, last: 6}
	must(t, taken.check(c))
	objects("a snapshot from before its call", (&chainSnapshot{path: "chain", first: 6, last: 7}).check(c))
	must(t, ch.writer(c, 0)(nil))
	objects("a snapshot that changes", taken.check(c))
	undo("chain/"+chainFiles[1], encode(1))
	objects("an effect without its cause", (&chainSnapshot{path: "chain", last: 7}).check(c))
}
