package livesim

import (
	"bytes"
	"errors"
	"fmt"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/wire"
)

// failOver kills the holder of rank 0, and returns when its successor has evicted the absent clients.
func (o outage) failOver() {
	name := o.activeMDS()
	o.kill(name)
	o.start(name)
	time.Sleep(9 * time.Second)
}

// migrate has the peer move a directory to a rank.
func (o outage) migrate(dir, rank string) {
	o.must(o.peer.inDir("pin", dir+"/.", func(k *client.Caller, dir wire.Ino, _ string) error {
		return o.peer.Setxattr(k, dir, "ceph.dir.pin", []byte(rank), 0)
	}))
}

// Whatever happens to the ranks, a returning client gets back all that the peer has left alone, and
// nothing that the peer has changed or locked.
func TestClaimsFollowTheirInodes(t *testing.T) {
	afterwards := map[string]func(outage){
		"nothing":   func(outage) {},
		"failover":  outage.failOver,
		"migration": func(o outage) { o.migrate("d", "1") },
		"there and back": func(o outage) {
			o.migrate("d", "1")
			o.failOver()
			o.migrate("d", "0")
		},
	}
	for name, then := range afterwards {
		for _, late := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s/late=%v", name, late), func(t *testing.T) {
				duringOutage(t, func(o outage) { claimsFollow(o, late, then) })
			})
		}
	}
}

func claimsFollow(o outage, late bool, then func(outage)) {
	o.command("fs", "set", "ranks", "2")
	time.Sleep(3 * time.Second)
	o.delegate("d")
	files := map[string]*file{}
	for i, name := range []string{"kept", "changed", "locked", "taken", "shared"} {
		files[name] = o.mustOpen(o.away.as(uint32(2+i)), "d/"+name)
	}
	o.must(errors.Join(files["locked"].flock(wire.LockWrite, false), files["taken"].flock(wire.LockWrite, false),
		files["shared"].flock(wire.LockRead, false), o.away.sync()))
	contest := o.cutOffFirst()
	o.must(errors.Join(o.away.writeFile("d/tmp", []byte("new a")), o.away.rename("d/tmp", "d/a"), o.away.remove("d/b"),
		o.away.remove("d/c"), files["changed"].write(large("late"), 0), files["kept"].write(large("kept"), 0)))
	contest()
	if late {
		o.failOver()
	}
	o.evict()
	taken, shared := o.mustOpen(o.peer, "d/taken"), o.mustOpen(o.peer, "d/shared")
	o.must(errors.Join(o.peer.writeFile("d/changed", []byte("peer")), o.peer.writeFile("d/c", []byte("peer")),
		taken.flock(wire.LockRead, false), taken.flock(wire.LockUnlock, false), shared.flock(wire.LockRead, false), o.peer.sync()))
	then(o)
	o.comeBack("data /d/changed", "locks /d/taken", "unlink /d/b", "unlink /d/c")
	for name, want := range map[string][]byte{"kept": large("kept"), "changed": []byte("peer"), "a": []byte("new a"),
		"b": []byte("old"), "c": []byte("peer")} {
		o.peer.expect("d/"+name, want)
	}
	if err := o.mustOpen(o.peer, "d/locked").flock(wire.LockRead, false); !errors.Is(err, syscall.EAGAIN) {
		o.Errorf("the peer locks the locked file: %v", err)
	}
}

func TestReaderThatGoesOnReadingCostsTheWriterNothing(t *testing.T) {
	duringOutage(t, func(o outage) {
		f := o.mustOpen(o.away, "f")
		o.cutOff()
		o.must(errors.Join(f.write(large("f"), 0), f.close()))
		o.evict()
		tail := o.mustOpen(o.peer, "f")
		var reader sync.WaitGroup
		reader.Go(func() {
			for range 300 {
				if _, err := tail.read(); err != nil {
					o.Error(err)
				}
				time.Sleep(10 * time.Millisecond)
			}
		})
		o.comeBack()
		reader.Wait()
		o.peer.expect("f", large("f"))
	})
}

func TestDeletedFileStaysForItsLateWriter(t *testing.T) {
	duringOutage(t, func(o outage) {
		f := o.mustOpen(o.away, "scratch")
		o.must(errors.Join(o.away.remove("scratch"), f.write(large("scratch"), 0), o.away.sync()))
		o.cutOff()
		o.failOver()
		o.evict()
		o.failOver()
		o.comeBack()
		time.Sleep(time.Minute)
		if got, err := f.read(); err != nil || !bytes.Equal(got, large("scratch")) {
			o.Errorf("the open file has %d bytes: %v", len(got), err)
		}
	})
}

// A rank that stops for good cannot say what it has applied. It waits for the client for five minutes,
// and after that the client must not take its changes for durable.
func TestRankRetiresWhileItsClientIsAway(t *testing.T) {
	for away, lost := range map[time.Duration][]string{time.Minute: nil, 6 * time.Minute: {"create /top/d/new", "data /top/d/new"}} {
		duringOutage(t, func(o outage) {
			o.command("fs", "set", "ranks", "2")
			time.Sleep(3 * time.Second)
			o.must(o.peer.mkdir("top"))
			o.migrate("top", "1")
			o.delegate("top/d")
			o.cutOff()
			o.must(o.away.writeFile("top/d/new", []byte("new")))
			o.evict()
			o.command("fs", "set", "ranks", "1")
			time.Sleep(away)
			o.comeBack(lost...)
			if lost == nil {
				o.peer.expect("top/d/new", []byte("new"))
			}
		})
	}
}

// The next holder of a lock must not see the files that it guards change.
func TestLostLockGuardsWhatItsNextHolderHasRead(t *testing.T) {
	duringOutage(t, func(o outage) {
		guarded, other := o.mustOpen(o.away, "guarded"), o.mustOpen(o.away.as(2), "other")
		o.must(o.mustOpen(o.away, "lock").flock(wire.LockWrite, false))
		o.cutOff()
		o.must(errors.Join(guarded.write(large("late"), 0), other.write(large("other"), 0)))
		o.evict()
		o.must(o.mustOpen(o.peer, "lock").flock(wire.LockWrite, false))
		o.peer.expect("guarded", []byte{})
		o.failOver()
		o.comeBack("locks /lock", "data /guarded")
		o.peer.expect("guarded", []byte{})
		o.peer.expect("other", large("other"))
	})
}
