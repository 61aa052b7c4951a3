package integration

import (
	"fmt"
	"os"
	"testing"

	"golang.org/x/sync/errgroup"
)

// A host that has looked a file up may open it after another file was renamed over it. Its writer
// must then still store what it has buffered.
func TestSharedFileReadWhileItIsReplaced(t *testing.T) {
	h := newTwoHosts(t)
	for round := range 200 {
		name := fmt.Sprint("/", round, "/f")
		ours, theirs := h.mounts[0]+name, h.mounts[1]+name
		must(t, os.Mkdir(fmt.Sprint(h.mounts[0], "/", round), 0o755))
		must(t, os.WriteFile(ours, []byte("version"), 0o644))
		var readers errgroup.Group
		for _, path := range []string{ours, theirs, theirs} {
			readers.Go(func() error {
				if got, err := os.ReadFile(path); err != nil || string(got) != "version" {
					return fmt.Errorf("%s: read %q, %v", path, got, err)
				}
				return nil
			})
		}
		for range 2 {
			must(t, os.WriteFile(ours+".new", []byte("version"), 0o644))
			must(t, os.Rename(ours+".new", ours))
		}
		must(t, readers.Wait())
	}
}
