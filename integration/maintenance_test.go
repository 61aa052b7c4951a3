package integration

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/doctest"
)

// TestMaintenanceGuide types the maintenance guide on four servers. Meanwhile two clients pass
// files to each other and share a locked file that stays open. Neither may see an error.
func TestMaintenanceGuide(t *testing.T) {
	pages, err := doctest.Pages("..")
	if err != nil {
		t.Fatal(err)
	}
	page := pages[slices.IndexFunc(pages, func(p doctest.Page) bool { return p.Path == "docs/guides/maintenance.md" })]
	site := newGuideSite(t, 1)
	stopFiles := site.startLoad()
	stopLedger := startLedger(t, site.host("client1"), site.host("client2"))
	checks := 0
	for _, step := range page.HostSession() {
		switch h := site.host(step.Host); {
		case step.Command == "capstan server retire node1":
			before := replicasOn(t, h)
			site.play(page, step)
			checkOnlyMovedFrom(t, before, replicasOn(t, h), 0)
			checks++
		case strings.HasPrefix(step.Command, "kill -9"): // the planned work ends here
			checkNobodyWasFenced(t, h)
			site.play(page, step)
			checks++
		default:
			site.play(page, step)
		}
	}
	if checks != 2 {
		t.Error("the guide must retire node1, and then replace a server that has died")
	}
	stopLedger()
	stopFiles()
	site.host("node4").Must("capstan fsck")
}

// checkNobodyWasFenced checks that each daemon that has ended had handed over its work.
func checkNobodyWasFenced(t *testing.T, h *harness.Node) {
	t.Helper()
	for _, entry := range jsonOn[[]struct {
		Instance, Reason string
		Clean            bool
	}](t, h, "capstan blocklist ls --json") {
		if !entry.Clean {
			t.Errorf("%s was fenced: %s", entry.Instance, entry.Reason)
		}
	}
}

func jsonOn[T any](t *testing.T, h *harness.Node, command string) (value T) {
	t.Helper()
	if out := h.Must(command + " 2>>log"); json.Unmarshal([]byte(out), &value) != nil {
		t.Fatalf("%s# %s prints no %T:\n%s", h.Name, command, value, out)
	}
	return value
}

// replicasOn returns the OSDs on which each PG is wanted.
func replicasOn(t *testing.T, h *harness.Node) map[string][]int {
	t.Helper()
	replicas := map[string][]int{}
	for _, row := range jsonOn[[]struct {
		PG    string
		UpSet []int `json:"up_set"`
	}](t, h, "capstan pg ls --json") {
		replicas[row.PG] = row.UpSet
	}
	return replicas
}

// checkOnlyMovedFrom checks that each replica of the OSDs has one new place, and no other has moved.
func checkOnlyMovedFrom(t *testing.T, before, after map[string][]int, osds ...int) {
	t.Helper()
	held, copied := 0, 0
	for pg, old := range before {
		for _, id := range old {
			if slices.Contains(osds, id) {
				held++
			}
		}
		for _, id := range after[pg] {
			if !slices.Contains(old, id) {
				copied++
			}
		}
	}
	t.Logf("OSDs %v held %d replicas, and %d were copied", osds, held, copied)
	if held == 0 || copied != held {
		t.Fail()
	}
}

// startLedger appends to one file on a host that keeps it open and locked. Another host reads each
// entry through its own open file, and must never get the lock.
func startLedger(t *testing.T, writer, reader *harness.Node) (stop func()) {
	out, err := os.OpenFile(filepath.Join(writer.Dir, "mnt", "ledger"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		t.Fatal(err)
	}
	in, err := os.Open(filepath.Join(reader.Dir, "mnt", "ledger"))
	if err = errors.Join(err, unix.Flock(int(out.Fd()), unix.LOCK_EX)); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	entries := 0
	var load errgroup.Group
	load.Go(func() error {
		for ; ctx.Err() == nil; time.Sleep(200 * time.Millisecond) {
			entry := []byte(strings.Repeat(fmt.Sprintf("%09d\n", entries), 100))
			if _, err := out.Write(entry); err != nil {
				return err
			}
			got := make([]byte, len(entry))
			if _, err := in.ReadAt(got, int64(entries*len(entry))); err != nil || !bytes.Equal(got, entry) {
				return fmt.Errorf("entry %d reads as %.20q: %w", entries, got, err)
			}
			if err := unix.Flock(int(in.Fd()), unix.LOCK_SH|unix.LOCK_NB); !errors.Is(err, unix.EWOULDBLOCK) {
				return fmt.Errorf("the writer's lock does not hold after entry %d: %w", entries, err)
			}
			entries++
		}
		return errors.Join(out.Sync(), out.Close(), in.Close())
	})
	return func() {
		cancel()
		if err := load.Wait(); err != nil {
			t.Fatalf("an application saw an error: %v", err)
		}
		t.Logf("%d entries were appended and read meanwhile", entries)
	}
}
