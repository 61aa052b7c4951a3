package treecopy

import (
	"fmt"
	"os"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/base/nofollow"
)

// census is a visitor that measures what a walk holds.
type census struct {
	mu             sync.Mutex
	visits         map[string]int
	open, mostOpen int
}

func (c *census) visit(_ *job, d *dir, e entry) (*dir, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.visits[d.path(e.Name)]++
	if e.Name[0] != 'd' {
		return nil, nil
	}
	c.open++
	c.mostOpen = max(c.mostOpen, c.open)
	src, err := d.src.Open(e.Name, unix.O_RDONLY)
	return &dir{parent: d, name: e.Name, src: src, dst: &node{FD: -1}}, err
}

func (c *census) leave(*dir) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.open--
	return nil
}

func TestAWalkOpensFewDirectoriesAndVisitsEachEntryOnce(t *testing.T) {
	const jobs, depth, wide, long = 4, 2, 20, 500 // several parts of a listing
	top := t.TempDir()
	for i := range wide * wide {
		must(t, os.MkdirAll(fmt.Sprint(top, "/d", i/wide, "/d", i), 0o755))
	}
	for i := range long {
		must(t, os.WriteFile(fmt.Sprintf("%s/%0200d", top, i), nil, 0o644))
	}
	root, err := nofollow.OpenAt(unix.AT_FDCWD, top, unix.O_RDONLY, 0)
	must(t, err)
	defer root.Close()
	c := &census{visits: map[string]int{}}
	walk(&run{Copy: &Copy{Jobs: jobs}, ctx: t.Context()}, c, &dir{src: root})
	for path, n := range c.visits {
		if n != 1 {
			t.Errorf("%s had %d visits", path, n)
		}
	}
	if len(c.visits) != wide+wide*wide+long || c.mostOpen > jobs*depth || c.open != -1 {
		t.Errorf("%d entries, %d directories open at once, %d at the end", len(c.visits), c.mostOpen, c.open+1)
	}
}

func TestATableMovesToDiskAndLeavesNoFile(t *testing.T) {
	const limit, records = 20 * recordOverhead, 500
	temporary := t.TempDir()
	t.Setenv("TMPDIR", temporary)
	table := table[firstName]{limit: limit}
	for i := range uint64(records) {
		must(t, table.put(fmt.Sprint(i), firstName{Path: []byte("\xff"), Left: i}))
		if len(table.memory) > limit/recordOverhead {
			t.Fatalf("%d records in memory", len(table.memory))
		}
	}
	for i := range uint64(records + 1) {
		got, found, err := table.get(fmt.Sprint(i))
		if err != nil || found != (i < records) || found && (got.Left != i || string(got.Path) != "\xff") {
			t.Fatalf("record %d: %+v, %v, %v", i, got, found, err)
		}
	}
	var sum uint64
	must(t, table.each(func(f firstName) { sum += f.Left }))
	files, err := os.ReadDir(temporary)
	must(t, err, table.close())
	if sum != records*(records-1)/2 || len(files) > 0 {
		t.Errorf("sum %d, files %v", sum, files)
	}
}
