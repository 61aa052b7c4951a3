package integration

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// Two mounts each hold a lock and wait for the other's, and the two files belong to different ranks, of which none sees both waits.
// One of them gets EDEADLK, and the other its lock when that one gives up what it has; also when a rank dies as soon as both wait.
func TestACircleOfLocksOverRanks(t *testing.T) {
	t.Parallel()
	harness.NeedMount(t)
	c := harness.Up(t, harness.Args("--ranks", "2", "--standbys", "1", "--osds", "1"))
	mounts := []string{c.Mount(), c.Mount()} // the same process is another owner of locks in each
	held := awaitHolders(t, c, 2, 1)
	must(t, os.Mkdir(filepath.Join(mounts[0], "d"), 0o755))
	must(t, setPin(filepath.Join(mounts[0], "d"), "1"))
	names := []string{"f", "d/f"}
	var files [2][2]*os.File
	for i, m := range mounts {
		for k, name := range names {
			f, err := os.OpenFile(filepath.Join(m, name), os.O_CREATE|os.O_RDWR, 0o644)
			must(t, err)
			defer f.Close()
			files[i][k] = f
		}
	}
	lock := func(f *os.File, cmd int, kind int16) error {
		for {
			err := unix.FcntlFlock(f.Fd(), cmd, &unix.Flock_t{Type: kind})
			if !errors.Is(err, syscall.EINTR) {
				return err
			}
		}
	}
	for _, dies := range []string{"", held[1]} {
		var said [2]chan error
		for i := range said {
			must(t, lock(files[i][i], unix.F_SETLK, unix.F_WRLCK))
		}
		for i := range said {
			said[i] = make(chan error, 1)
			go func() { said[i] <- lock(files[i][1-i], unix.F_SETLKW, unix.F_WRLCK) }()
			testkit.Await(t, "a request waits", func() bool {
				_, waiting := fileLocks(t, c, filepath.Join(mounts[i], names[1-i]), "--rank", []string{"1", "0"}[i])
				return len(waiting) == 1 || len(said[0])+len(said[1]) > 0
			})
		}
		if dies != "" {
			c.Kill(dies)
		}
		var refused int
		var err error
		select {
		case err = <-said[0]:
		case err = <-said[1]:
			refused = 1
		case <-time.After(testkit.TimeLeft(t)):
			t.Fatal("both wait for ever")
		}
		if !errors.Is(err, syscall.EDEADLK) {
			t.Fatalf("mount %d: %v, want EDEADLK", refused, err)
		}
		must(t, lock(files[refused][refused], unix.F_SETLK, unix.F_UNLCK))
		if err := <-said[1-refused]; err != nil {
			t.Fatalf("the other one: %v", err)
		}
		for k := range names {
			must(t, lock(files[1-refused][k], unix.F_SETLK, unix.F_UNLCK))
		}
	}
}
