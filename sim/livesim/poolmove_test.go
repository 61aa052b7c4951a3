package livesim

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/client"
	mdsserver "github.com/capstan-fs/capstan/mds/server"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/objecter"
	"github.com/capstan-fs/capstan/wire"
)

const (
	movedObjectBytes = 64 << 10
	movedObjects     = 3
	// settled is longer than a rank needs to give up the move of a silent client.
	settled = 2 * time.Minute
)

// pools is a cluster with a second data pool, and the file d/f in the first.
type pools struct {
	*cluster
	reader     *user
	ino        wire.Ino
	data       []byte
	home, cold uint32
}

func withPools(t *testing.T, test func(*pools)) {
	simulateConfigured(t, func(cfg *mdsserver.Config) { cfg.ObjectSize = movedObjectBytes }, func(c *cluster) {
		p := &pools{cluster: c, reader: c.mount()}
		c.command("pool", "create", "cold", "pg_num=2")
		c.command("fs", "add-data-pool", "cold")
		for i := range movedObjects {
			p.data = append(p.data, bytes.Repeat([]byte{'a' + byte(i)}, movedObjectBytes)...)
		}
		c.must(errors.Join(p.reader.mkdir("d"), p.reader.writeFile("d/f", p.data), p.reader.sync()))
		time.Sleep(10 * time.Second)
		ids := c.admin.FSMap().DataPools()
		p.home = ids[0]
		p.cold = ids[1]
		c.must(call(func(k *client.Caller) (err error) {
			p.ino, err = p.reader.resolve(k, "d/f")
			return err
		}))
		test(p)
	})
}

// options move the file to the second pool. Unless nil, beforePiece runs before each object is copied.
func (p *pools) options(beforePiece func()) client.PoolMove {
	admit := func(context.Context, uint64) (func(), error) {
		if beforePiece != nil {
			beforePiece()
		}
		return func() {}, nil
	}
	return client.PoolMove{Ino: p.ino, Pool: p.cold, Since: wire.Time{Sec: math.MaxInt64}, Admit: admit, Copied: func(uint64) {}}
}

// move tries as `capstan migrate` does.
func (p *pools) move(u *user, options client.PoolMove) error {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	if _, err := u.resolve(&client.Caller{Cancel: ctx.Done()}, "d/f"); err != nil {
		return err
	}
	for busy := 0; ; time.Sleep(10 * time.Millisecond) {
		switch err := u.MoveToPool(ctx, options); {
		case errors.Is(err, syscall.EBUSY) && busy < 200:
			busy++
		case !errors.Is(err, syscall.EINPROGRESS):
			return err
		}
	}
}

// withObjects lends a direct line to the OSDs.
func (p *pools) withObjects(use func(*objecter.Objecter)) {
	self := msgr.Peer{Instance: wire.Instance{Kind: wire.KindTool, Nonce: uint64(time.Now().UnixNano())}, Cluster: clusterID}
	o := objecter.New(objecter.Config{Net: plug{p.net, "admin"}, Maps: p.admin, Self: self})
	defer o.Close()
	use(o)
}

func (p *pools) objectsIn(pool uint32) (n int) {
	p.withObjects(func(o *objecter.Objecter) {
		r, err := o.Do(p.Context(), wire.DataObject(pool, p.ino, 0), wire.ListObjects(0, 100, wire.MaxListed), objecter.Options{})
		p.must(err)
		listing, err := wire.DecodeListing(r.Ops, 0, 100)
		p.must(err)
		n = len(listing.Objects)
	})
	return n
}

// expectOneCopy returns the pool that has it.
func (p *pools) expectOneCopy() uint32 {
	p.Helper()
	home, cold := p.objectsIn(p.home), p.objectsIn(p.cold)
	if home+cold != movedObjects || home*cold != 0 {
		p.Errorf("the file has %d objects in its first pool, and %d in the second", home, cold)
	}
	p.reader.expect("d/f", p.data)
	if cold > 0 {
		return p.cold
	}
	return p.home
}

// moveDuration is how long an undisturbed move takes in virtual time.
func moveDuration(t *testing.T) (took time.Duration) {
	withPools(t, func(p *pools) {
		mover := p.mount()
		began := time.Now()
		p.must(p.move(mover, p.options(nil)))
		took = time.Since(began)
		if p.expectOneCopy() != p.cold {
			p.Error("the file has not moved")
		}
	})
	return took
}

// Each fault strikes after each request of a move, and between them. Whatever it interrupts, the ranks
// leave one complete copy, and a second run finishes the work (PM1, PM3, PM4).
func TestAMoveSurvivesACrashAtEachStep(t *testing.T) {
	// The first 10 ms go by while the reader releases its cap.
	const begins, stride = 9 * time.Millisecond, 500 * time.Microsecond
	took := moveDuration(t)
	for name, strike := range map[string]func(p *pools, mover *user){
		"command": func(_ *pools, mover *user) { mover.kill() },
		"rank": func(p *pools, _ *user) {
			name := p.activeMDS()
			p.kill(name)
			p.start(name)
		},
		"site": func(p *pools, mover *user) {
			for _, name := range daemons {
				p.net.setDown(name, true)
			}
			mover.kill()
			for _, name := range daemons {
				p.kill(name)
			}
			for _, name := range daemons {
				p.start(name)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			endedIn := map[bool]int{}
			for at := begins; at < took+stride; at += stride {
				t.Run(at.String(), func(t *testing.T) {
					withPools(t, func(p *pools) {
						mover := p.mount()
						ended := make(chan error, 1)
						go func() { ended <- p.move(mover, p.options(nil)) }()
						time.Sleep(at)
						strike(p, mover)
						err := <-ended
						time.Sleep(settled)
						moved := p.expectOneCopy() == p.cold
						endedIn[moved]++
						if err == nil && !moved || err != nil && name == "rank" {
							p.Errorf("the move has ended with %v; the file has moved: %v", err, moved)
						}
						if err := p.move(p.mount(), p.options(nil)); err != nil && !errors.Is(err, syscall.EEXIST) || p.expectOneCopy() != p.cold {
							p.Errorf("the second run has not moved the file: %v", err)
						}
					})
				})
			}
			if name != "rank" && len(endedIn) != 2 {
				t.Errorf("the crashes do not lie on both sides of the switch: %v", endedIn)
			}
		})
	}
}

// A command that was stopped wakes up with old data in its hands. By then another has moved the file, and
// a program has written to it (PM3).
func TestAStalledMoveCannotOverwriteALaterOne(t *testing.T) {
	withPools(t, func(p *pools) {
		stalled := p.mount()
		ended := make(chan error, 1)
		go func() {
			ended <- p.move(stalled, p.options(func() {
				stalled.c.net.setSevered(stalled.host, []string{"mds.a", "mds.b", "mon.a"}, true)
				time.Sleep(settled)
			}))
		}()
		time.Sleep(30 * time.Second)
		p.must(p.move(p.mount(), p.options(nil)))
		p.data = bytes.ToUpper(p.data)
		p.must(errors.Join(p.reader.writeFile("d/f", p.data), p.reader.sync()))
		// The command reads its source only now, so that must exist for it to write anything.
		p.withObjects(func(o *objecter.Objecter) {
			_, err := o.Do(p.Context(), wire.DataObject(p.home, p.ino, 0), []wire.ObjOp{{Kind: wire.ObjWrite, Data: []byte("old")}}, objecter.Options{})
			p.must(err)
		})
		time.Sleep(2 * settled)
		p.net.setSevered(stalled.host, []string{"mds.a", "mds.b", "mon.a"}, false)
		if err := <-ended; err == nil {
			p.Error("the stalled move has succeeded")
		}
		p.mount().expect("d/f", p.data)
	})
}

// Whatever a program does during the copy takes effect, and the copy is dropped (PM2).
func TestAFileThatChangesDuringItsMoveStays(t *testing.T) {
	for name, change := range map[string]func(p *pools) error{
		"overwritten": func(p *pools) error {
			copy(p.data, "new")
			return p.reader.writeFile("d/f", []byte("new"))
		},
		"opened": func(p *pools) error {
			_, err := p.reader.open("d/f", os.O_RDONLY)
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			withPools(t, func(p *pools) {
				var pieces atomic.Int32
				err := p.move(p.mount(), p.options(func() {
					if pieces.Add(1) == movedObjects {
						time.Sleep(time.Second) // the others are copied
						if err := change(p); err != nil {
							p.Error(err)
						}
					}
				}))
				if !errors.Is(err, syscall.ECANCELED) && !errors.Is(err, syscall.EBUSY) || p.expectOneCopy() != p.home {
					p.Errorf("the move has ended with %v", err)
				}
			})
		})
	}
}

func TestAFileThatIsDeletedDuringItsMoveLeavesNothing(t *testing.T) {
	withPools(t, func(p *pools) {
		mover := p.mount()
		var pieces atomic.Int32
		options := p.options(func() {
			if pieces.Add(1) == movedObjects {
				time.Sleep(time.Second)
				if err := p.reader.remove("d/f"); err != nil {
					p.Error(err)
				}
				p.reader.kill()
				mover.kill()
			}
		})
		if err := p.move(mover, options); err == nil {
			p.Error("the move has succeeded")
		}
		time.Sleep(10 * time.Minute) // the sessions of the dead hosts end
		if home, cold := p.objectsIn(p.home), p.objectsIn(p.cold); home+cold > 0 {
			p.Errorf("%d objects are left in the first pool, and %d in the second", home, cold)
		}
	})
}

func TestAMoveGoesOnWhileItsDirectoryChangesRanks(t *testing.T) {
	withPools(t, func(p *pools) {
		p.command("fs", "set", "ranks", "2")
		p.holderOf(1)
		pin := sync.OnceFunc(func() {
			err := p.reader.inDir("pin", "d/f", func(k *client.Caller, dir wire.Ino, _ string) error {
				return p.reader.Setxattr(k, dir, "ceph.dir.pin", []byte("1"), 0)
			})
			if err != nil {
				p.Error(err)
			}
		})
		var pieces atomic.Int32
		p.must(p.move(p.mount(), p.options(func() {
			if pieces.Add(1) == movedObjects {
				pin()
				time.Sleep(settled)
			}
		})))
		if p.expectOneCopy() != p.cold {
			p.Error("the file has not moved")
		}
	})
}

// The host was evicted with buffered data, and the rank that knew of it is gone too (PM2).
func TestAFileThatAnAbsentHostMayReclaimStays(t *testing.T) {
	for _, failover := range []bool{false, true} {
		t.Run(fmt.Sprint("failover=", failover), func(t *testing.T) {
			withPools(t, func(p *pools) {
				away := p.mount()
				f, err := away.open("d/f", os.O_RDWR)
				p.must(err)
				p.must(errors.Join(f.write(p.data[:1], 0), f.fsync()))
				away.setCut(true)
				p.must(f.write([]byte("mine"), 0))
				p.reader.expect("d/f", p.data) // which evicts the host
				if name := p.activeMDS(); failover {
					p.kill(name)
					p.start(name)
				}
				mover := p.mount()
				if err := p.move(mover, p.options(nil)); !errors.Is(err, syscall.ENOLCK) {
					p.Errorf("the move has ended with %v", err)
				}
				away.setCut(false)
				p.must(errors.Join(f.fsync(), f.close()))
				copy(p.data, "mine")
				time.Sleep(10 * time.Second)
				p.must(p.move(mover, p.options(nil)))
				p.expectOneCopy()
			})
		})
	}
}

// The target loses an object after it has acknowledged the write.
func TestACopyThatDiffersIsDropped(t *testing.T) {
	withPools(t, func(p *pools) {
		mover := p.mount()
		for _, osd := range []string{"osd.0", "osd.1", "osd.2"} {
			p.net.setDelay(osd, mover.host, 50*time.Millisecond)
		}
		ended := make(chan error, 1)
		go func() { ended <- p.move(mover, p.options(nil)) }()
		p.withObjects(func(o *objecter.Objecter) {
			for removed := false; !removed && len(ended) == 0; time.Sleep(time.Millisecond) {
				r, err := o.Do(p.Context(), wire.DataObject(p.cold, p.ino, 1), []wire.ObjOp{{Kind: wire.ObjRemove}}, objecter.Options{})
				p.must(err)
				removed = r.Errno == 0
			}
		})
		if err := <-ended; err == nil || !strings.Contains(err.Error(), "read back") || p.expectOneCopy() != p.home {
			p.Errorf("the move has ended with %v", err)
		}
	})
}

// A record from an old disk says that the copy is unfinished, although only the copy is left (PM4).
func TestARankKeepsTheOnlyCopy(t *testing.T) {
	withPools(t, func(p *pools) {
		mover := p.mount()
		var pieces atomic.Int32
		options := p.options(nil)
		options.Copied = func(uint64) {
			if pieces.Add(1) == movedObjects {
				mover.kill()
			}
		}
		if err := p.move(mover, options); err == nil {
			p.Fatal("the move has succeeded")
		}
		p.withObjects(func(o *objecter.Objecter) {
			for i := range uint64(movedObjects) {
				_, err := o.Do(p.Context(), wire.DataObject(p.home, p.ino, i), []wire.ObjOp{{Kind: wire.ObjRemove}}, objecter.Options{})
				p.must(err)
			}
		})
		name := p.activeMDS()
		p.kill(name)
		p.start(name)
		time.Sleep(settled)
		if n := p.objectsIn(p.cold); n != movedObjects {
			p.Errorf("%d objects of the only copy are left", n)
		}
	})
}
