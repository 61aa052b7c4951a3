package livesim

import (
	"errors"
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/wire"
)

// removals are the ways in which a program gives d/sub/f a new version. The call in between may be lost.
var removals = map[string]func(o outage, between func() error) error{
	"deletion": func(o outage, between func() error) error {
		return errors.Join(o.away.remove("d/sub/f"), between(), o.away.writeFile("d/sub/f", []byte("new")))
	},
	"rebuilt tree": func(o outage, between func() error) error {
		return errors.Join(o.away.remove("d/sub/f"), o.away.rmdir("d/sub"), o.away.mkdir("d/sub"), between(),
			o.away.writeFile("d/sub/f", []byte("new")))
	},
	"second deletion": func(o outage, between func() error) error {
		return errors.Join(o.away.remove("d/sub/f"), o.away.writeFile("d/sub/f", []byte("old")), o.away.remove("d/sub/f"),
			between(), o.away.writeFile("d/sub/f", []byte("new")))
	},
	"placeholder": func(o outage, between func() error) error {
		return errors.Join(o.away.remove("d/sub/f"), o.away.writeFile("d/sub/f", nil), o.away.rename("d/sub/f", "d/sub/other"),
			between(), o.away.writeFile("d/sub/f", []byte("new")))
	},
	"early rename": func(o outage, between func() error) error {
		f := o.mustOpen(o.away, "d/sub/tmp")
		return errors.Join(o.away.rename("d/sub/tmp", "d/sub/f"), between(), f.write([]byte("new"), 0), f.close())
	},
	"late write": func(o outage, between func() error) error {
		o.must(o.away.remove("d/sub/f"))
		f := o.mustOpen(o.away, "d/sub/f")
		time.AfterFunc(18*time.Second, func() { o.Log(f.write([]byte("new"), 0), f.close()) })
		return between()
	},
}

// obstacles are calls in the directory e, and what another host does to make them fail.
var obstacles = map[string]struct{ mine, theirs func(outage) error }{
	"taken name": {
		func(o outage) error { return o.away.mkdir("e/x") },
		func(o outage) error { return o.peer.mkdir("e/x") },
	},
	"deleted source of a link": {
		func(o outage) error {
			return o.away.on("e/a", func(k *client.Caller, ino wire.Ino) error {
				dir, err := o.away.resolve(k, "e")
				o.must(err)
				_, err = o.away.Link(k, ino, dir, "link")
				return err
			})
		},
		func(o outage) error { return o.peer.remove("e/a") },
	},
	"refilled directory": {
		func(o outage) error { return o.away.rmdir("e/empty") },
		func(o outage) error { return o.peer.mkdir("e/empty/theirs") },
	},
	"moved directory": {
		func(o outage) error { return o.away.rename("e/a", "e/done") },
		func(o outage) error { return o.peer.rename("e", "saved") },
	},
	"immutable directory": {
		func(o outage) error { return o.away.mkdir("e/x") },
		func(o outage) error {
			dir, err := o.peer.open("e", syscall.O_RDONLY)
			o.must(err)
			set := func(k *client.Caller) error { return o.peer.SetInodeFlags(k, dir.File, wire.InodeImmutable) }
			return errors.Join(o.peer.call(set), dir.close())
		},
	},
	"another program's loss": {
		func(o outage) error { return errors.Join(o.away.as(2).mkdir("e/x"), o.away.rename("e/a", "e/c")) },
		func(o outage) error { return o.peer.mkdir("e/x") },
	},
	"another program's directory": {
		func(o outage) error { return errors.Join(o.away.as(2).mkdir("e/x"), o.away.mkdir("e/x/y")) },
		func(o outage) error { return o.peer.mkdir("e/x") },
	},
}

func TestAReturnLeavesTheOldOrTheNewVersion(t *testing.T) {
	for removal, rewrite := range removals {
		for obstacle, c := range obstacles {
			for want, theirs := range map[string]func(outage) error{
				"old": c.theirs,
				"new": func(o outage) error { return o.peer.mkdir("e/unrelated") },
			} {
				t.Run(removal+"/"+obstacle+"/"+want, func(t *testing.T) {
					t.Parallel()
					duringOutage(t, func(o outage) {
						o.delegate("d")
						o.delegate("e")
						o.must(errors.Join(o.away.mkdir("d/sub"), o.away.mkdir("e/empty"), o.away.writeFile("d/sub/f", []byte("old")),
							o.away.sync(), o.away.remove("d/b"), o.away.remove("e/b")))
						o.away.setCut(true)
						began := time.Now()
						o.must(rewrite(o, func() error { return c.mine(o) }))
						if waited := time.Since(began); waited > time.Second {
							o.Fatalf("the calls have waited for %v, so the return has nothing to replay", waited)
						}
						o.must(errors.Join(theirs(o), o.peer.sync()))
						time.Sleep(5 * time.Second)
						o.away.setCut(false)
						time.Sleep(10 * time.Second)
						o.peer.expect("d/sub/f", []byte(want))
					})
				})
			}
		}
	}
}

// The program has seen its writes succeed, under space grants that end with the eviction.
func TestAReturnToAFullClusterLeavesTheOldVersion(t *testing.T) {
	rewrites := map[string]func(o outage) error{
		"deletion": func(o outage) error {
			return errors.Join(o.away.remove("d/a"), o.away.writeFile("d/a", large("new")))
		},
		"early rename": func(o outage) error {
			f := o.mustOpen(o.away, "d/tmp")
			return errors.Join(o.away.rename("d/tmp", "d/a"), f.write(large("new"), 0))
		},
	}
	for name, rewrite := range rewrites {
		for full, want := range map[bool][]byte{true: []byte("old"), false: large("new")} {
			t.Run(fmt.Sprintf("%s, full: %v", name, full), func(t *testing.T) {
				duringOutage(t, func(o outage) {
					o.delegate("d")
					o.away.setCut(true)
					o.must(rewrite(o))
					o.peer.expect("d/a", []byte("old")) // and so has the other evicted
					o.full.Store(full)
					time.Sleep(time.Minute)
					o.away.setCut(false)
					time.Sleep(time.Minute)
					o.peer.expect("d/a", want)
					if losses := o.away.Losses().Losses; (len(losses) > 0) != full {
						o.Errorf("the losses are %+v", losses)
					}
				})
			})
		}
	}
}
