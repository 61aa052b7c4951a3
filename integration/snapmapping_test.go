package integration

import (
	"encoding/binary"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/internal/testkit"
)

// stamper has processes write a round number to each page of their files, first page to last, round after
// round. Every argument after the pages is a file. With "write", every other page gets a write() instead.
const stamper = `
import mmap, os, struct, sys, time
how, pages = sys.argv[1], int(sys.argv[2])
for name in sys.argv[3:]:
    if os.fork() == 0:
        fd = os.open(name, os.O_RDWR)
        m, n = memoryview(mmap.mmap(fd, pages * 4096)).cast("Q"), 0
        while True:
            n += 1
            for page in range(pages):
                if how == "write" and page % 2 == 0:
                    os.pwrite(fd, struct.pack("<Q", n) + bytes(4088), page * 4096)
                else:
                    m[page * 512] = n
            time.sleep(0.02)
os.wait()
`

func stampsOf(t *testing.T, path string) (stamps []uint64) {
	t.Helper()
	data, err := os.ReadFile(path)
	must(t, err)
	for page := range slices.Chunk(data, 4096) {
		stamps = append(stamps, binary.LittleEndian.Uint64(page))
	}
	return slices.Compact(stamps)
}

func TestSnapshotsOfBusyMappingsShowOneInstant(t *testing.T) {
	need(t, "python3")
	c := snapCluster(t)
	a, b := c.Mount(), c.Mount()
	for name, load := range map[string]struct {
		how          string
		files, pages int
	}{
		"one large file":                        {"store", 1, 2048},
		"beside writes":                         {"write", 1, 128},
		"more threads than background requests": {"store", 80, 16},
	} {
		t.Run(name, func(t *testing.T) {
			dir := mkdir(t, a+"/"+name)
			args := []string{"-c", stamper, load.how, fmt.Sprint(load.pages)}
			for i := range load.files {
				args = append(args, fmt.Sprint(dir, "/", i))
				must(t, os.WriteFile(args[len(args)-1], make([]byte, load.pages*4096), 0o644))
			}
			defer keepRunning(t, exec.Command("python3", args...))()
			snapshotsWithStamps(t, b+"/"+name, load.files)
		})
	}
	if events := c.Must("events", "--kind", "client"); strings.Contains(events, "evicted") {
		t.Errorf("a mount was evicted:\n%s", events)
	}
	c.Must("fsck")
}

// snapshotsWithStamps takes snapshots until three have shown new rounds.
func snapshotsWithStamps(t *testing.T, dir string, files int) {
	taken, advances, newest := 0, 0, uint64(1)
	testkit.Await(t, "three snapshots with new rounds", func() bool {
		taken++
		snap := takeSnapshot(t, dir, fmt.Sprint(taken))
		var rounds []uint64
		for i := range files {
			rounds = stampsOf(t, fmt.Sprint(snap, "/", i))
			if len(rounds) > 2 || len(rounds) == 2 && rounds[0] != rounds[1]+1 {
				t.Fatalf("file %d of %s shows the rounds %v", i, snap, rounds[:min(len(rounds), 20)])
			}
		}
		if rounds[0] > newest {
			advances, newest = advances+1, rounds[0]
		}
		return advances == 3
	})
}
