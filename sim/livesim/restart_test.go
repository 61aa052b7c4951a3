package livesim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
)

// These tests are the rows of "Asynchronous requests" in docs/internals/takeover.md.

// restartable is a client with the option restart.
type restartable struct {
	*user
	state   *mountstate.State
	handles map[uint64]*client.File // that the last successor has inherited
}

func (c *cluster) mountRestartable() *restartable {
	state, err := mountstate.New()
	c.must(err)
	r := &restartable{user: c.mount(), state: state}
	state.Messages.Keep(true)
	r.Persist(state)
	return r
}

// copyState returns what a process would leave if it died now. The simulated one goes on to change its state.
func (r *restartable) copyState() *mountstate.State {
	synctest.Wait()
	left, err := mountstate.New()
	r.c.must(err)
	from, buf := r.state.FD(), make([]byte, 4096)
	at, err := unix.Seek(from, 0, unix.SEEK_DATA)
	for ; err == nil; at, err = unix.Seek(from, at+int64(len(buf)), unix.SEEK_DATA) {
		_, readErr := unix.Pread(from, buf, at)
		_, writeErr := unix.Pwrite(left.FD(), buf, at)
		r.c.must(errors.Join(readErr, writeErr))
	}
	if !errors.Is(err, unix.ENXIO) {
		r.c.Fatal(err)
	}
	left.Load()
	return left
}

// crash ends the process, with all that it has not sent.
func (r *restartable) crash() {
	r.c.net.setDown(r.host, true)
	r.state = r.copyState()
	r.kill()
}

// resume starts a successor, and returns when the ranks have answered it. finish lets it serve.
func (r *restartable) resume() (finish func()) {
	c := r.c
	next := &user{c: c, program: 1, host: fmt.Sprintf("client.%d", len(c.clients))}
	next.mons = c.dialMonitors(next.host)
	r.state.Fenced = next.mons.OSDMap().IsBlocklisted(r.state.Instance())
	r.state.Messages.Keep(true)
	resumption := client.Resume(c.clientConfig(next.host, next.mons), r.state)
	next.Client = resumption.Client()
	next.SetAsync(true)
	r.user = next
	c.clients = append(c.clients, next)
	r.handles = resumption.Files()
	ctx, cancel := context.WithTimeout(c.Context(), patience)
	c.Cleanup(cancel)
	c.must(resumption.Connect(ctx, nil))
	return func() { c.must(resumption.Finish(ctx)) }
}

// publisher replaces a file by a new one, again and again, and leaves a numbered directory each time.
type publisher struct {
	*restartable
	rounds int
}

func newPublisher(c *cluster) *publisher {
	p := &publisher{restartable: c.mountRestartable()}
	c.must(errors.Join(p.writeFile("original", []byte("synced")), p.mkdir("d")))
	for range 4 {
		p.publish()
		p.describe("d/current") // as a kernel does before it replaces the file
	}
	c.must(p.sync())
	return p
}

func (p *publisher) publish() {
	p.c.Helper()
	p.rounds++
	p.c.must(errors.Join(p.writeFile("d/new", fmt.Append(nil, p.rounds)), p.rename("d/new", "d/current"),
		p.mkdir(fmt.Sprint("d/", p.rounds))))
}

// publishUnheard makes changes that need no rank, and fails the test if one waits for it.
func (p *publisher) publishUnheard(rounds int) {
	p.c.Helper()
	p.setCut(true)
	began := time.Now()
	for range rounds {
		p.publish()
	}
	if time.Since(began) > 0 {
		p.c.Fatal("a change has waited")
	}
}

func (p *publisher) expectAll(reader *user) {
	p.c.Helper()
	reader.expect("d/current", fmt.Append(nil, p.rounds))
	reader.expect("d/new", nil)
	for round := 1; round <= p.rounds; round++ {
		if _, err := reader.mode(fmt.Sprint("d/", round)); err != nil {
			p.c.Errorf("%s: the directory of round %d: %v", reader.host, round, err)
		}
	}
}

// The requests are anywhere between the client's queue and the journal. Every third successor dies too.
func TestChangesOfNamesSurviveACrashAtAnyMoment(t *testing.T) {
	forSeeds(t, 12, func(c *cluster, seed uint64) {
		rng := rand.New(rand.NewPCG(seed, 0))
		p, peer := newPublisher(c), c.mount()
		c.net.setDelay(p.host, c.activeMDS(), upTo(rng, 3*time.Millisecond))
		before := p.Metrics().Async
		for range 1 + rng.IntN(40) {
			time.Sleep(upTo(rng, 3*time.Millisecond))
			p.publish()
		}
		if p.Metrics().Async == before {
			c.Fatal("no change was asynchronous")
		}
		time.Sleep(upTo(rng, 15*time.Millisecond))
		p.crash()
		finish := p.resume()
		if seed%3 == 0 {
			p.crash()
			finish = p.resume()
		}
		finish()
		if seed%2 == 0 { // what the successor was told must be durable
			c.restartTogether(c.activeMDS())
		}
		p.expectAll(p.user)
		p.expectAll(peer)
		p.expectNoLoss()
		c.must(p.remove("original"))
	})
}

// The other host's request has recalled the delegation when the process dies.
func TestAWaitingHostSeesTheChangesOfACrashedProcess(t *testing.T) {
	simulate(t, func(c *cluster) {
		p, peer := newPublisher(c), c.mount()
		p.publishUnheard(5)
		looked := make(chan struct{})
		go func() {
			defer close(looked)
			p.expectAll(peer)
		}()
		time.Sleep(time.Second)
		p.crash()
		p.resume()()
		<-looked
	})
}

func TestChangesThatACrashAndASecondFaultCostAreReported(t *testing.T) {
	for name, fault := range map[string]func(c *cluster, peer *user){
		"failover": func(c *cluster, _ *user) { c.restartTogether(c.activeMDS()) },
		"eviction": func(c *cluster, peer *user) { c.must(peer.mkdir("d/theirs")) },
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(c *cluster) {
				p, peer := newPublisher(c), c.mount()
				synced := p.rounds
				p.publishUnheard(2)
				p.crash()
				fault(c, peer)
				p.resume()()

				peer.expect("d/current", fmt.Append(nil, synced))
				dir, err := p.open("d", syscall.O_RDONLY)
				c.must(err)
				if err := dir.fsync(); !errors.Is(err, syscall.EIO) && !errors.Is(err, client.ErrLost) {
					c.Errorf("the fsync of the directory returns %v", err)
				}
				lost := map[string]bool{}
				for _, loss := range p.Losses().Losses {
					lost[loss.What] = true
				}
				if !lost["create"] || !lost["rename"] || !lost["mkdir"] {
					c.Errorf("the successor reports %+v", p.Losses().Losses)
				}
				if err := p.remove("original"); !errors.Is(err, client.ErrLost) {
					c.Errorf("the program deletes an older file: %v", err)
				}
				c.must(p.as(2).remove("original"))
			})
		})
	}
}

// The rank has answered the rename, and dies with the process before that is durable.
func TestAnsweredChangeThatACrashCostsIsReported(t *testing.T) {
	for _, failsOver := range []bool{false, true} {
		simulate(t, func(c *cluster) {
			r := c.mountRestartable()
			r.SetAsync(false)
			c.must(errors.Join(r.mkdir("d"), r.writeFile("d/state", []byte("old")), r.writeFile("d/tmp", []byte("new")), r.sync()))
			c.must(r.rename("d/tmp", "d/state"))
			r.crash()
			if failsOver {
				c.restartTogether(c.activeMDS())
			}
			r.resume()()

			dir, err := r.open("d", syscall.O_RDONLY)
			c.must(err)
			syncErr, fsyncErr := r.sync(), dir.fsync()
			if errors.Is(fsyncErr, client.ErrLost) != failsOver || errors.Is(syncErr, client.ErrUnaccepted) != failsOver {
				c.Errorf("with a failover: %v; fsync returns %v, and sync %v", failsOver, fsyncErr, syncErr)
			}
		})
	}
}
