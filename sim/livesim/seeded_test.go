package livesim

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/internal/base/wrong"
	"github.com/capstan-fs/capstan/internal/testkit/seeds"
	"github.com/capstan-fs/capstan/wire"
)

// seedList returns CAPSTAN_SIM_SEEDS seeds, or else n, from CAPSTAN_SEED on.
func seedList(t *testing.T, n uint64) (list []uint64) {
	number := func(name string, fallback uint64) uint64 {
		if os.Getenv(name) == "" {
			return fallback
		}
		v, err := strconv.ParseUint(os.Getenv(name), 10, 64)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		return v
	}
	if os.Getenv("CAPSTAN_SIM_LONG") != "" {
		n *= 50
	}
	first := seeds.First(t)
	for i := range number("CAPSTAN_SIM_SEEDS", n) {
		list = append(list, first+i)
	}
	return list
}

func forSeeds(t *testing.T, n uint64, test func(c *cluster, seed uint64)) {
	for _, seed := range seedList(t, n) {
		if !t.Run(fmt.Sprint(seed), func(t *testing.T) { simulate(t, func(c *cluster) { test(c, seed) }) }) {
			t.Fatalf("repeat with: CAPSTAN_LOG=info CAPSTAN_SEED=%d CAPSTAN_SIM_SEEDS=1 go test -run %s ./sim/livesim", seed, t.Name())
		}
	}
}

func TestApplicationsDoNotNoticeFaults(t *testing.T) {
	forSeeds(t, 6, func(c *cluster, seed uint64) { c.must(runFaults(c, seed, allFaults...)) })
}

func TestReconnectToTheWrongDaemonIsFound(t *testing.T) {
	simulate(t, func(c *cluster) { c.must(runFaults(c, 1, restartHolderUnseen)) })
	var found error
	for seed := uint64(1); seed <= 20 && found == nil; seed++ {
		simulate(t, func(c *cluster) {
			c.bugs = wrong.Of(wrong.AnyDaemonAtAddress)
			found = runFaults(c, seed, restartHolderUnseen)
		})
		t.Logf("seed %d: %v", seed, found)
	}
	if !errors.Is(found, errEvicted) {
		t.Errorf("the faults led to %v, want an eviction", found)
	}
}

// restartHolderUnseen lets the rank's next holder listen at the old address before one client has the map.
func restartHolderUnseen(c *cluster, rng *rand.Rand) {
	holder, slow := c.activeMDS(), pick(rng, c.clients).host
	standby := map[string]string{"mds.a": "mds.b", "mds.b": "mds.a"}[holder]
	c.Logf("restart %s, with late maps for %s", holder, slow)
	c.net.setDelay("mon.a", slow, 1500*time.Millisecond)
	c.kill(standby)
	c.kill(holder)
	c.start(holder)
	time.Sleep(10 * time.Second)
	c.net.setDelay("mon.a", slow, 0)
	c.start(standby)
}

var errEvicted = errors.New("a live client was evicted")

// runFaults injects faults that no application may notice, and returns what one did notice.
func runFaults(c *cluster, seed uint64, faults ...fault) error {
	users := []*user{c.mount(), c.mount(), c.mount()}
	c.must(users[0].writeFile("counter", []byte("0")))
	w := &workload{}
	errs := make([]error, len(users))
	var wg sync.WaitGroup
	for i, u := range users {
		wg.Go(func() {
			instance := u.Instance()
			errs[i] = w.run(u, rand.New(rand.NewPCG(seed, uint64(i+1))))
			if u.Instance() != instance {
				errs[i] = errors.Join(errs[i], fmt.Errorf("%s: %w", u.host, errEvicted))
			}
		})
	}
	rng := rand.New(rand.NewPCG(seed, 0))
	for range 4 {
		time.Sleep(upTo(rng, 2*time.Second))
		faults[rng.IntN(len(faults))](c, rng)
		w.awaitProgress()
	}
	w.stop.Store(true)
	wg.Wait()
	return errors.Join(append(errs, w.verify(c.mount()))...)
}

func upTo(rng *rand.Rand, limit time.Duration) time.Duration {
	return time.Duration(rng.Int64N(int64(limit)))
}

func pick[T any](rng *rand.Rand, list []T) T { return list[rng.IntN(len(list))] }

type fault func(*cluster, *rand.Rand)

var allFaults = []fault{restartAll, restartAll, restartDaemon, restartRank, cutDaemon, cutClient, resetStreams}

// restartAll also slows the maps for one client, which may then find a new daemon at an old address.
func restartAll(c *cluster, rng *rand.Rand) {
	slow := pick(rng, c.clients).host
	c.Logf("restart all daemons, with late maps for %s", slow)
	for _, name := range daemons {
		c.kill(name)
	}
	time.Sleep(upTo(rng, 5*time.Second))
	c.net.setDelay("mon.a", slow, upTo(rng, 300*time.Millisecond))
	var wg sync.WaitGroup
	for _, name := range daemons {
		delay := upTo(rng, 500*time.Millisecond)
		wg.Go(func() { time.Sleep(delay); c.start(name) })
	}
	wg.Wait()
}

func restart(c *cluster, rng *rand.Rand, name string) {
	c.Logf("restart %s", name)
	c.kill(name)
	time.Sleep(upTo(rng, 8*time.Second))
	c.start(name)
}

func restartDaemon(c *cluster, rng *rand.Rand) { restart(c, rng, pick(rng, daemons)) }
func restartRank(c *cluster, rng *rand.Rand)   { restart(c, rng, c.activeMDS()) }

func cut(c *cluster, host string, d time.Duration) {
	c.Logf("cut %s off for %v", host, d)
	c.net.setCut(host, true)
	time.Sleep(d)
	c.net.setCut(host, false)
}

func cutDaemon(c *cluster, rng *rand.Rand) { cut(c, pick(rng, daemons), upTo(rng, 25*time.Second)) }

// cutClient ends well before revoke_deadline.
func cutClient(c *cluster, rng *rand.Rand) {
	cut(c, pick(rng, c.clients).host, upTo(rng, 6*time.Second))
}

func resetStreams(c *cluster, rng *rand.Rand) {
	host := pick(rng, []string{pick(rng, daemons), pick(rng, c.clients).host})
	c.Logf("reset the streams of %s", host)
	c.net.reset(host)
}

// workload has each client replace files of its own, and increment a shared counter under a lock.
type workload struct {
	stop       atomic.Bool
	increments atomic.Int64
	files      sync.Map // the last content by name
}

func (w *workload) run(u *user, rng *rand.Rand) error {
	defer w.stop.Store(true)
	if err := u.mkdir(u.host); err != nil {
		return err
	}
	for round := 0; !w.stop.Load(); round++ {
		name, data := fmt.Sprintf("%s/%d", u.host, rng.IntN(4)), fmt.Appendf(nil, "%s %d", u.host, round)
		if rng.IntN(2) == 0 {
			data = large(string(data))
		}
		if err := u.writeFile(name+".new", data); err != nil {
			return err
		}
		if err := u.rename(name+".new", name); err != nil {
			return err
		}
		w.files.Store(name, data)
		if rng.IntN(3) == 0 {
			if err := w.increment(u); err != nil {
				return err
			}
		}
		time.Sleep(upTo(rng, 400*time.Millisecond))
	}
	return u.sync()
}

func (w *workload) increment(u *user) (err error) {
	f, err := u.open("counter", os.O_RDWR)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.close()) }()
	if err := f.flock(wire.LockWrite, true); err != nil {
		return fmt.Errorf("%s: lock the counter: %w", u.host, err)
	}
	got, err := f.read()
	if want := fmt.Sprint(w.increments.Load()); err != nil || string(got) != want {
		return errors.Join(fmt.Errorf("%s reads the counter as %q, want %s", u.host, got, want), err)
	}
	return f.write(fmt.Append(nil, w.increments.Add(1)), 0)
}

// awaitProgress returns when the cluster works again, so that faults do not add up.
func (w *workload) awaitProgress() {
	for goal := w.increments.Load() + 8; w.increments.Load() < goal && !w.stop.Load(); {
		time.Sleep(100 * time.Millisecond)
	}
}

func (w *workload) verify(u *user) (err error) {
	w.files.Store("counter", fmt.Append(nil, w.increments.Load()))
	for name, want := range w.files.Range {
		if got, readErr := u.readFile(name.(string)); readErr != nil || !bytes.Equal(got, want.([]byte)) {
			err = errors.Join(err, readErr, fmt.Errorf("%s holds %.20q, want %.20q", name, got, want))
		}
	}
	return err
}
