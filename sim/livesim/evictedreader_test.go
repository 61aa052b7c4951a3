package livesim

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/client"
)

// An eviction ends the caps that kept an open file, so another host's unlink purges it. The absent
// objects must not then pass for holes.
func TestAReadAcrossAnEvictionShowsTheDataOrFails(t *testing.T) {
	content := bytes.Repeat([]byte("data"), 64<<10)
	read := func(direct bool) func(*client.Caller, *file, *file) (bool, error) {
		return func(k *client.Caller, f, _ *file) (bool, error) {
			f.Direct = direct
			data, err := f.u.Read(k, f.File, 0, len(content))
			return bytes.Equal(data, content), err
		}
	}
	calls := map[string]func(k *client.Caller, f, target *file) (right bool, err error){
		"direct": read(true),
		"pages":  read(false),
		"seek": func(k *client.Caller, f, _ *file) (bool, error) {
			hole, err := f.u.Lseek(k, f.File, 0, true)
			return hole == uint64(len(content)), err
		},
		"copy": func(k *client.Caller, f, target *file) (bool, error) {
			if _, err := f.u.CopyRange(k, f.File, 0, target.File, 0, uint64(len(content))); err != nil {
				return false, err
			}
			data, err := target.read()
			return bytes.Equal(data, content), err
		},
	}
	for name, use := range calls {
		for _, deleted := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s/deleted=%v", name, deleted), func(t *testing.T) {
				duringOutage(t, func(o outage) {
					o.must(o.peer.writeFile("f", content))
					if name == "seek" { // it asks the OSDs only about a sparse file
						f := o.mustOpen(o.peer, "f")
						o.must(errors.Join(f.write(content, 1<<20), f.close()))
					}
					o.must(o.peer.sync())
					f, err := o.away.open("f", os.O_RDONLY)
					o.must(err)
					target := o.mustOpen(o.away, "target")
					var right bool
					err = o.acrossEviction(deleted, func(k *client.Caller) (err error) {
						right, err = use(k, f, target)
						return err
					})
					if deleted && !errors.Is(err, syscall.ESTALE) || !deleted && (err != nil || !right) {
						o.Errorf("the result is right: %v; the error: %v", right, err)
					}
				})
			})
		}
	}
}

// acrossEviction runs op while its client is cut off and evicted, and the peer perhaps deletes "f".
func (o outage) acrossEviction(deleted bool, op func(*client.Caller) error) (err error) {
	o.cutOff()
	var running sync.WaitGroup
	running.Go(func() { err = call(op) })
	o.evict()
	if deleted {
		o.must(errors.Join(o.peer.remove("f"), o.peer.Close(o.Context()))) // its own caps would keep the file
	}
	time.Sleep(time.Minute)
	o.away.setCut(false)
	running.Wait()
	return err
}
