package integration

import (
	"errors"
	"os"
	"strconv"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
)

// The kernel takes the directory that it has looked up for the one that was removed.
func TestDirectorySurvivesRemovalOfItsFormerName(t *testing.T) {
	c := harness.Up(t)
	mounts := hostPair{c.Mount(), c.Mount()}
	for name, remove := range map[string]func(string) error{
		"rmdir":  unix.Rmdir,
		"rename": func(path string) error { return unix.Rename(path+".new", path) },
	} {
		mounts.run(t, name, func(t *testing.T, dir hostPair) {
			for i := range 40 {
				victim, kept := dir.join("v"+strconv.Itoa(i)), dir.join("k"+strconv.Itoa(i))
				must(t, errors.Join(os.Mkdir(victim[0], 0o755), os.Mkdir(victim[0]+".new", 0o755), os.Mkdir(kept[1], 0o755)))
				held, err := os.Open(victim[0])
				must(t, err)
				var g errgroup.Group
				g.Go(func() error {
					time.Sleep(time.Duration(i) * 50 * time.Microsecond)
					return remove(victim[0])
				})
				if err := unix.Renameat2(unix.AT_FDCWD, victim[1], unix.AT_FDCWD, kept[1], unix.RENAME_EXCHANGE); err != unix.ENOENT {
					must(t, err)
				}
				must(t, errors.Join(g.Wait(), os.WriteFile(kept.join("f")[0], nil, 0o644), held.Close()))
			}
		})
	}
}
