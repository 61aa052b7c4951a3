package integration

import (
	"errors"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// linkBeside removes one of a file's two names while other threads stat and link the second one.
func linkBeside(remove func(dir string) error) func(*testing.T, string, string) {
	return func(t *testing.T, a, _ string) {
		mkdir(t, a+"kept")
		kept := a + "kept/c"
		put(t, kept, "")
		fd := keptFD(t, kept, unix.O_RDONLY)
		defer meanwhile(t, func() error {
			var st unix.Statx_t
			if err := unix.Statx(fd, "", unix.AT_EMPTY_PATH, unix.STATX_NLINK, &st); err != nil || st.Nlink > 0 {
				return errors.Join(err, unix.Statx(fd, "", unix.AT_EMPTY_PATH|unix.AT_STATX_FORCE_SYNC, unix.STATX_NLINK, &st))
			}
			return errors.New("a file with a name has no links")
		})()
		for round := range 80 {
			put(t, a+"b", "")
			must(t, unix.Link(kept, a+"a"))
			removed := make(chan error, 1)
			go func() { removed <- remove(a) }()
			time.Sleep(time.Duration(round%10) * 50 * time.Microsecond)
			must(t, errors.Join(unix.Link(kept, kept+"2"), <-removed, unix.Unlink(kept+"2"), unless(unix.Unlink(a+"a"), unix.ENOENT)))
			if n := lstatOf(t, kept).Nlink; n != 1 {
				t.Fatalf("round %d: %d links, want 1", round, n)
			}
		}
	}
}

func TestALinkIsSubtractedOnce(t *testing.T) {
	runOnTwoMounts(t,
		twoMountCase{"rename", linkBeside(func(dir string) error { return unix.Rename(dir+"b", dir+"a") })},
		twoMountCase{"unlink", linkBeside(func(dir string) error { return unix.Unlink(dir + "a") })})
}
