package livesim

import (
	"bytes"
	"errors"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/wire"
)

// lateCalls look at the objects of a file whose data is followed by a hole. Each returns the bytes that
// it has found to be data. A copy goes to target.
var lateCalls = map[string]func(k *client.Caller, f, target *file, data []byte) ([]byte, error){
	"direct": func(k *client.Caller, f, _ *file, data []byte) ([]byte, error) {
		f.Direct = true
		return f.u.Read(k, f.File, 0, len(data))
	},
	"pages": func(k *client.Caller, f, _ *file, data []byte) ([]byte, error) {
		f.Direct = false
		return f.u.Read(k, f.File, 0, len(data))
	},
	"seek": func(k *client.Caller, f, _ *file, data []byte) ([]byte, error) {
		hole, err := f.u.Lseek(k, f.File, 0, true)
		return data[:min(hole, uint64(len(data)))], err
	},
	"copy": func(k *client.Caller, f, target *file, data []byte) ([]byte, error) {
		if _, err := f.u.CopyRange(k, f.File, 0, target.File, 0, uint64(len(data))); err != nil {
			return nil, err
		}
		return target.read()
	},
}

func (u *user) truncate(ino wire.Ino, size uint64) error {
	return u.call(func(k *client.Caller) error {
		_, err := u.Setattr(k, ino, client.SetAttr{Set: wire.SetSize, Attr: wire.SetAttr{Size: size}})
		return err
	})
}

// whileCutOff begins op just after u has lost its network, which returns once meanwhile has run.
func (p *pools) whileCutOff(u *user, op func(*client.Caller) error, meanwhile func()) (err error) {
	time.Sleep(12 * time.Second) // an idle file wants no caps
	u.setCut(true)
	var running sync.WaitGroup
	running.Go(func() { err = call(op) })
	time.Sleep(25 * time.Second)
	meanwhile()
	// The OSDs answer first, so the client has yet to hear what has happened.
	p.net.setSevered(u.host, []string{"mds.a", "mds.b"}, true)
	u.setCut(false)
	time.Sleep(10 * time.Second)
	p.net.setSevered(u.host, []string{"mds.a", "mds.b"}, false)
	running.Wait()
	return err
}

// A silent client loses Fr by timeout and keeps its session. The objects that are removed meanwhile must
// not pass for holes when its reads arrive at last.
func TestALateReadShowsNoZerosForRemovedObjects(t *testing.T) {
	const kept = 1000
	removals := map[string]func(p *pools) (left []byte){
		"moved": func(p *pools) []byte {
			p.must(p.move(p.mount(), p.options(nil)))
			return p.data
		},
		"truncated": func(p *pools) []byte {
			p.must(p.reader.truncate(p.ino, kept))
			return p.data[:kept]
		},
	}
	for removal, remove := range removals {
		for name, use := range lateCalls {
			t.Run(removal+"/"+name, func(t *testing.T) {
				withPools(t, func(p *pools) {
					p.must(p.reader.truncate(p.ino, 2*uint64(len(p.data))))
					away := p.mount()
					target, err := away.open("target", os.O_RDWR|os.O_CREATE)
					p.must(err)
					time.Sleep(10 * time.Second)
					f, err := away.open("d/f", os.O_RDONLY)
					p.must(err)
					var got, want []byte
					p.must(p.whileCutOff(away, func(k *client.Caller) (err error) {
						got, err = use(k, f, target, p.data)
						return err
					}, func() { want = remove(p) }))
					if !bytes.Equal(got, want) {
						p.Errorf("got %d bytes with %d zeros, want %d without any", len(got), bytes.Count(got, []byte{0}), len(want))
					}
				})
			})
		}
	}
}

// tar takes a file without blocks for one large hole, and does not read it.
func TestALateCountOfBlocksCoversAMovedFile(t *testing.T) {
	withPools(t, func(p *pools) {
		p.must(p.reader.truncate(p.ino, 2*uint64(len(p.data))))
		time.Sleep(10 * time.Second)
		away := p.mount()
		f, err := away.open("d/f", os.O_RDONLY)
		p.must(err)
		var attr client.Attr
		p.must(p.whileCutOff(away, func(k *client.Caller) (err error) {
			attr, err = away.Getattr(k, f.Ino())
			return err
		}, func() { p.must(p.move(p.mount(), p.options(nil))) }))
		if attr.Blocks*512 < uint64(len(p.data)) {
			p.Errorf("%d blocks for %d bytes of data", attr.Blocks, len(p.data))
		}
	})
}

// A copy reads its source in several steps, between which another host may truncate it.
func TestACopyEndsWhereItsSourceWasTruncated(t *testing.T) {
	const kept = 1000
	for _, sparse := range []bool{false, true} {
		withPools(t, func(p *pools) {
			if sparse {
				p.must(p.reader.truncate(p.ino, 2*uint64(len(p.data))))
			}
			copier := p.mount()
			target, err := copier.open("target", os.O_RDWR|os.O_CREATE)
			p.must(err)
			f, err := copier.open("d/f", os.O_RDONLY)
			p.must(err)
			source := bytes.Repeat([]byte("data"), 5<<20) // a step has at most 8 MiB
			p.must(errors.Join(p.reader.writeFile("d/f", source), p.reader.sync()))
			for _, osd := range []string{"osd.0", "osd.1", "osd.2"} {
				p.net.setDelay(copier.host, osd, 100*time.Millisecond)
			}
			var copied uint64
			var running sync.WaitGroup
			running.Go(func() {
				err = call(func(k *client.Caller) (err error) {
					copied, err = copier.CopyRange(k, f.File, 0, target.File, 0, uint64(len(source)))
					return err
				})
			})
			time.Sleep(50 * time.Millisecond)
			p.must(p.reader.truncate(p.ino, kept))
			running.Wait()
			p.must(err)
			var got []byte
			target.Direct = true
			p.must(call(func(k *client.Caller) (err error) {
				got, err = copier.Read(k, target.File, 0, len(source))
				return err
			}))
			if copied < kept || !bytes.Equal(got, source[:copied]) {
				p.Errorf("sparse=%v: %d bytes were copied, of which %d are zeros", sparse, copied, bytes.Count(got, []byte{0}))
			}
		})
	}
}
