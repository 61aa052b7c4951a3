package harness

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/testkit"
	"github.com/capstan-fs/capstan/internal/testkit/seeds"
)

// Among has the cluster run with n ranks, and a client of its own hand the directories that the test makes
// around among them for as long as the test runs: each to any rank, or back, or its names to all ranks
// together. No program that works in them may notice.
func Among(n int) Option { return func(o *options) { o.ranks = n } }

// amongAll is CAPSTAN_TEST_RANKS: Among for every test that does not say itself how many ranks it wants.
func amongAll(t testing.TB, args []string) int {
	v := os.Getenv("CAPSTAN_TEST_RANKS")
	if v == "" || slices.Contains(args, "--ranks") {
		return 0
	}
	n, err := strconv.Atoi(v)
	if err != nil || n < 2 {
		t.Fatalf("CAPSTAN_TEST_RANKS=%q: must be 2 or more", v)
	}
	return n
}

// mover hands directories around.
type mover struct {
	c              *Cluster
	root           string
	ranks          int
	rng            *rand.Rand
	stop, done     chan struct{}
	moved, refused atomic.Int64
	longest        atomic.Int64 // of what was handed over, in ns
}

// move begins to hand directories around.
func (c *Cluster) move(ranks int) {
	seed := seeds.First(c.t)
	c.t.Logf("directories are handed around among %d ranks, seed %d", ranks, seed)
	c.mover = &mover{c: c, root: c.Mount("-o", "noatime"), ranks: ranks, rng: rand.New(rand.NewPCG(seed, 0)), stop: make(chan struct{}), done: make(chan struct{})}
	go c.mover.run()
}

// Moved says how often a directory has been handed over, or shared, so far.
func (c *Cluster) Moved() int { return int(c.mover.moved.Load()) }

// stay ends it, before the cluster goes.
func (m *mover) stay() {
	close(m.stop)
	select {
	case <-m.done:
	case <-time.After(testkit.TimeLeft(m.c.t)):
		m.c.t.Errorf("a directory is still on its way:\n%s", m.c.Why())
		return
	}
	m.c.t.Logf("%d times a directory was handed over or shared, the longest took %v; %d times it was in use or gone",
		m.moved.Load(), time.Duration(m.longest.Load()).Round(time.Millisecond), m.refused.Load())
}

func (m *mover) run() {
	defer close(m.done)
	for {
		select {
		case <-m.stop:
			return
		case <-time.After(time.Duration(50+m.rng.IntN(350)) * time.Millisecond):
		}
		if dir, ok := m.pick(); ok {
			m.hand(dir)
		}
	}
}

// pick goes down from the root, at each step to any directory, and stops at any of them.
func (m *mover) pick() (dir string, ok bool) {
	for at := "/"; ; {
		list, err := os.ReadDir(filepath.Join(m.root, at))
		if err != nil {
			return "", false // gone meanwhile
		}
		// Once a real .snap is removed, its path leads to the snapshots, which take no pin.
		list = slices.DeleteFunc(list, func(e os.DirEntry) bool { return !e.IsDir() || e.Name() == ".snap" })
		if len(list) == 0 || m.rng.IntN(4) == 0 {
			return at, true
		}
		at = filepath.Join(at, list[m.rng.IntN(len(list))].Name())
	}
}

// mayRefuse are the answers that a pin may get for the moment: in use, too much below it, gone.
var mayRefuse = []error{syscall.EBUSY, syscall.E2BIG, syscall.ENOENT, syscall.ENOTDIR, syscall.ESTALE, syscall.ENAMETOOLONG, syscall.ENOSPC}

// slowMove is when the log of the test says what a hand-over waits for.
const slowMove = 3 * time.Second

// hand has one directory go elsewhere.
func (m *mover) hand(dir string) {
	name, value := "ceph.dir.pin", fmt.Sprint(m.rng.IntN(m.ranks+1)-1)
	if dir == "/" || m.rng.IntN(4) == 0 { // the root has no rank but 0, its names may
		name, value = "ceph.dir.pin.shared", fmt.Sprint(m.rng.IntN(2))
	}
	begun := time.Now()
	slow := time.AfterFunc(slowMove, func() { m.c.t.Logf("%s=%s of %s takes long:\n%s", name, value, dir, m.c.Why()) })
	defer slow.Stop()
	err := unix.Setxattr(filepath.Join(m.root, dir), name, []byte(value), 0)
	switch took := int64(time.Since(begun)); {
	case err == nil:
		m.moved.Add(1)
		m.longest.Store(max(took, m.longest.Load()))
	case slices.ContainsFunc(mayRefuse, func(e error) bool { return errors.Is(err, e) }):
		m.refused.Add(1)
	default:
		m.c.t.Errorf("%s=%s of %s: %v", name, value, dir, err)
	}
}
