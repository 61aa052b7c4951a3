package integration

import (
	"fmt"
	"os"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"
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

// An O_PATH descriptor stands for an open that has walked the path and not yet reached the mount.
// The other host has then never seen the size.
func TestSharedFileOpenedAfterItsWriterDeletedIt(t *testing.T) {
	h := newTwoHosts(t)
	replace := func(path string) error {
		must(t, os.WriteFile(path+".new", nil, 0o644))
		return os.Rename(path+".new", path)
	}
	for name, remove := range map[string]func(string) error{"unlinked": os.Remove, "replaced": replace} {
		for _, writeLast := range []bool{false, true} {
			dir := fmt.Sprint("/", name, writeLast)
			ours := h.mounts[0] + dir + "/f"
			must(t, os.Mkdir(h.mounts[0]+dir, 0o755))
			must(t, os.WriteFile(ours, nil, 0o644))
			walked, err := os.OpenFile(h.mounts[1]+dir+"/f", unix.O_PATH, 0)
			must(t, err)

			f, err := os.OpenFile(ours, os.O_WRONLY, 0)
			must(t, err)
			if writeLast {
				must(t, remove(ours))
			}
			_, err = f.WriteString("version")
			must(t, err)
			must(t, f.Close())
			if !writeLast {
				must(t, remove(ours))
			}
			time.Sleep(100 * time.Millisecond) // the writer's kernel forgets the inode

			if got, err := os.ReadFile(fmt.Sprint("/proc/self/fd/", walked.Fd())); err != nil || string(got) != "version" {
				t.Errorf("%s, written last %v: read %q, %v", name, writeLast, got, err)
			}
			must(t, walked.Close())
		}
	}
}
