package scale

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/capstan-fs/capstan/integration/harness"
)

// search compares capstan du and find with du(1) and find(1) on a million files, in 100 times 100 directories. One
// directory in each hundred has a large and recent file. Each program gets a new mount.
func search(t *testing.T) {
	const width = 100
	projects := number(t, "PROJECTS", width)
	c := harness.Up(t, harness.Limit(time.Hour), harness.Args("--osds", "1", "--osd-size", "16GiB", "--ranks", "1"))
	m := c.Mount()
	leaf := func(project, i int) string { return fmt.Sprintf("%s/tree/p%d/d%d", m, project, i) }
	var group errgroup.Group
	group.SetLimit(4)
	for project := range projects {
		group.Go(func() error {
			return repeat(width*width, func(n int) error {
				if n%width == 0 {
					if err := os.MkdirAll(leaf(project, n/width), 0o755); err != nil {
						return err
					}
				}
				return create(fmt.Sprint(leaf(project, n/width), "/f", n%width))
			})
		})
	}
	must(t, group.Wait())
	c.Must("sync", m)
	time.Sleep(10 * time.Second)
	cutOff := time.Now().Add(-5 * time.Second)
	for project := range projects {
		must(t, os.WriteFile(leaf(project, project%width)+"/f0", make([]byte, 64<<10), 0o644))
	}
	c.Must("umount", m)

	run := func(command func(tree string) []string) (took time.Duration, lines int) {
		mount := c.Mount()
		defer c.Must("umount", mount)
		took = timed(t, func() error {
			args := command(mount + "/tree")
			out, err := exec.Command(args[0], args[1:]...).Output()
			lines = strings.Count(string(out), "\n")
			return err
		})
		return took, lines
	}
	compare := func(name string, headings int, ours, theirs func(tree string) []string) {
		fast, found := run(ours)
		slow, want := run(theirs)
		if found-headings != want {
			t.Errorf("%s: capstan lists %d entries, and the system's program %d", name, found-headings, want)
		}
		t.Logf("%s: %v against %v, %.0f times faster", name, fast, slow, slow.Seconds()/fast.Seconds())
	}
	capstan := harness.Binary(t)
	compare("du", 1,
		func(tree string) []string { return []string{capstan, "du", "--rows", "0", tree} },
		func(tree string) []string { return []string{"du", "-d", "1", tree} })
	compare("find by size", 0,
		func(tree string) []string { return []string{capstan, "find", tree, "--min-size", "1K"} },
		func(tree string) []string { return []string{"find", tree, "-type", "f", "-size", "+1k"} })
	compare("find by time", 0,
		func(tree string) []string {
			return []string{capstan, "find", tree, "--changed-within", time.Since(cutOff).String()}
		},
		func(tree string) []string { return []string{"find", tree, "-newerct", fmt.Sprint("@", cutOff.Unix())} })
}
