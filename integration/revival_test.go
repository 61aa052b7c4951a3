package integration

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit"
	"github.com/capstan-fs/capstan/osd"
	"github.com/capstan-fs/capstan/osd/server/store"
	"github.com/capstan-fs/capstan/wire"
)

// olderHistory is a cluster that runs on an older image of osd.0. Only osd.1, which is down, has the file
// "synced" and the new content of "f".
type olderHistory struct {
	*harness.Cluster
	mount string // both histories have its session, and it caches the old content of "f"
	stops []func()
}

func onOlderHistory(t *testing.T) *olderHistory {
	c := withOnePG(t)
	h := &olderHistory{Cluster: c, mount: c.Mount("-o", "cache_dir="+c.CacheDir())}
	c.Kill("osd.2")
	rewriteF(t, c, "old")
	image, pid := t.TempDir()+"/image", c.Proc("osd.0").PID
	must(t, syscall.Kill(pid, syscall.SIGSTOP))
	sh(t, c.Dir, `cp -a osd.0 "$1"`, image)
	must(t, syscall.Kill(pid, syscall.SIGCONT))
	other := c.Mount()
	sh(t, other, `echo synced >synced; sync synced .`)
	c.Unmount(other)
	rewriteF(t, c, "new")
	c.Kill("mds.a", "osd.0", "osd.1")
	restoreUnnoticed(t, filepath.Join(c.Dir, "osd.0"), image)

	h.start(t, "osd.0", "osd.2", "mds.a")
	h.awaitF(t, "old")
	return h
}

// restoreUnnoticed replaces an OSD's directory with an image, whose log it first fills up to the same length.
// The monitors then see no difference, as if the lost writes had come in the last second.
func restoreUnnoticed(t *testing.T, dir, image string) {
	current, err := store.Open(dir+"/store", store.Options{})
	must(t, err)
	end := current.Logged()
	must(t, current.Close())

	older, err := store.Open(image+"/store", store.Options{})
	must(t, err)
	pg, done := older.PGs()[0], make(chan error)
	for older.Logged() < end {
		padding := []wire.KV{{Key: "padding", Val: make([]byte, 16<<10)}, {Key: "padding"}}
		older.Submit(&osd.Txn{PG: pg, Meta: padding}, func(err error) { done <- err })
		must(t, <-done)
	}
	must(t, older.Close())
	sh(t, "/", `rm -r "$1"; mv "$2" "$1"`, dir, image)
}

func (h *olderHistory) start(t *testing.T, names ...string) {
	for _, name := range names {
		h.stops = append(h.stops, startDaemon(t, h.Cluster, name))
	}
}

func (h *olderHistory) awaitF(t *testing.T, text string) {
	t.Helper()
	testkit.Await(t, "the "+text+" content of f", func() error {
		got, err := os.ReadFile(h.mount + "/f")
		if err == nil && !bytes.Equal(got, contentOfF(text)) {
			err = fmt.Errorf("it has %d bytes, and begins with %.3q", len(got), got)
		}
		return err
	})
}

// reviveData starts osd.1 and runs the command that health gives, which leaves out the metadata PG.
func (h *olderHistory) reviveData(t *testing.T) {
	h.start(t, "osd.1")
	const advice = "`capstan pg revive all osd.1 --yes`"
	saysEventually(t, h.Cluster, []string{advice, advice}, "status")
	refuses(t, h.Cluster, []string{"pg 1.0 is left out", "pg 2.0 will go on", "stays closed", "still outdated"},
		"pg", "revive", "all", "osd.1", "--yes")
	refuses(t, h.Cluster, []string{"pg 1.0: outdated"}, "damage", "repair")
}

// restart hands the daemons back to the harness, with the MDS stopped first.
func (h *olderHistory) restart() {
	h.Unmount(h.mount)
	h.stops[2]()
	stopAll(h.stops...)
	h.Start()
	h.AwaitClean()
	h.Must("damage", "accept", "--all")
}

func TestRanksAndMountsForgetRejectedMetadata(t *testing.T) {
	h := onOlderHistory(t)
	sh(t, h.mount, `mkdir rejected; chmod 600 f; sync . f; ls -l; ! test -e synced`)
	h.reviveData(t)
	h.Must("pg", "revive", "1.0", "osd.1", "--yes")

	h.awaitF(t, "new")
	const chosen = `test "$(cat synced)" = synced && ! test -e rejected && test "$(stat -c %a f)" != 600`
	sh(t, h.mount, chosen+` && echo later >later && sync later .`)
	h.restart()
	sh(t, h.Mount(), chosen+` && test "$(cat later)" = later`)
}

func TestMountsForgetRejectedData(t *testing.T) {
	h := onOlderHistory(t)
	h.reviveData(t)
	h.Must("pg", "revive", "1.0", "osd.0", "--yes")

	h.awaitF(t, "new")
	if _, err := os.Stat(h.mount + "/synced"); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("a file that only the rejected metadata has: %v", err)
	}
	h.restart()
}
