package livesim

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/client"
)

// dataset has files whose content is a rising number. Every other one begins as inline data.
type dataset struct {
	written [12]atomic.Int64 // the last number of each whose write has returned
	stop    atomic.Bool
}

func sampleName(i int) string { return fmt.Sprintf("d%d/%d", i%3, i) }

func (d *dataset) write(u *user, i int, replace bool) (err error) {
	name, data := sampleName(i), fmt.Appendf(nil, "%*d", 10+i%2*inlineMax, d.written[i].Load()+1)
	if replace {
		err = errors.Join(u.writeFile(name+".new", data), u.rename(name+".new", name))
	} else {
		err = u.writeFile(name, data)
	}
	d.written[i].Add(1)
	return err
}

// read checks a file and forgets it, so that a client with a small cache gives its cap back.
func (d *dataset) read(u *user, i int) error {
	least := d.written[i].Load()
	f, err := u.open(sampleName(i), os.O_RDONLY)
	if err != nil {
		return err
	}
	defer u.Forget(f.Ino(), 1)
	data, err := f.read()
	got, parseErr := strconv.ParseInt(strings.TrimSpace(string(data)), 10, 64)
	if err = errors.Join(err, parseErr, f.close()); err == nil && got < least {
		err = fmt.Errorf("%s reads %d in %s after the write of %d", u.host, got, sampleName(i), least)
	}
	return err
}

func TestDormantCapsAndDiskCacheStayCoherent(t *testing.T) {
	forSeeds(t, 4, func(c *cluster, seed uint64) {
		d, writer, cache := &dataset{}, c.mount(), c.TempDir()
		c.must(errors.Join(writer.mkdir("d0"), writer.mkdir("d1"), writer.mkdir("d2")))
		for i := range d.written {
			c.must(d.write(writer, i, false))
		}
		c.configure = func(cfg *client.Config) { cfg.CacheDir, cfg.MaxIdle = cache, 2 }
		readers := []*user{c.mount(), c.mount()}
		var wg sync.WaitGroup
		repeat := func(stream uint64, pause time.Duration, step func(*rand.Rand) error) {
			wg.Go(func() {
				for rng := rand.New(rand.NewPCG(seed, stream)); !d.stop.Load(); time.Sleep(upTo(rng, pause)) {
					if err := step(rng); err != nil {
						c.Error(err)
						return
					}
				}
			})
		}
		for i, u := range readers {
			c.net.setDelay(u.host, c.activeMDS(), time.Duration(i)*30*time.Millisecond) // so that wakes cross revokes
			repeat(uint64(i+1), 100*time.Millisecond, func(rng *rand.Rand) error { return d.read(u, rng.IntN(len(d.written))) })
		}
		repeat(9, 5*time.Second, func(rng *rand.Rand) error {
			return d.write(pick(rng, []*user{writer, writer, readers[0]}), rng.IntN(len(d.written)), rng.IntN(4) == 0)
		})
		rng := rand.New(rand.NewPCG(seed, 0))
		for _, fault := range []func(*cluster, *rand.Rand){cutClient, restartRank, resetStreams} {
			time.Sleep(25 * time.Second)
			fault(c, rng)
		}
		time.Sleep(10 * time.Second)
		d.stop.Store(true)
		wg.Wait()
		if a, b := readers[0].Metrics(), readers[1].Metrics(); a.Woken+b.Woken < 20 || a.DiskHit == 0 {
			c.Errorf("only %d dormant caps and %d cached bytes were used", a.Woken+b.Woken, a.DiskHit)
		}
	})
}

func TestDormantCapsEndWithTheirSession(t *testing.T) {
	simulate(t, func(c *cluster) {
		d, writer, cache := &dataset{}, c.mount(), c.TempDir()
		c.must(errors.Join(writer.mkdir("d0"), writer.mkdir("d1"), writer.mkdir("d2")))
		c.configure = func(cfg *client.Config) { cfg.CacheDir, cfg.MaxIdle = cache, 2 }
		reader := c.mount()
		for range 3 {
			reader.setCut(true)
			for i := range d.written {
				c.must(d.write(writer, i, false))
			}
			reader.setCut(false)
			for before, n := reader.Metrics().Woken, 0; reader.Metrics().Woken < before+20; n++ {
				c.must(d.read(reader, n%len(d.written)))
				if n == 1000 {
					c.Fatal("no caps become dormant")
				}
				time.Sleep(50 * time.Millisecond)
			}
		}
	})
}

func TestStatsAheadAreFewAndExact(t *testing.T) {
	simulate(t, func(c *cluster) {
		const count = 100
		writer, lister, logs := c.mount(), c.mount(), map[string]*file{}
		c.must(writer.mkdir("d"))
		for i := range count {
			f, err := writer.open(fmt.Sprint("d/", i), os.O_WRONLY|os.O_CREATE)
			c.must(err)
			logs[fmt.Sprint(i)] = f
		}
		const delay = 2 * time.Millisecond
		c.net.setDelay(lister.host, c.activeMDS(), delay)
		// list returns how long `ls -l` takes. The files grow before it, or just before each stat.
		list := func(size uint64, late bool) (took time.Duration) {
			for _, f := range logs {
				c.must(f.write([]byte("x"), size-2))
				if !late {
					c.must(f.write([]byte("x"), size-1))
				}
			}
			time.Sleep(time.Second)
			dir, err := lister.open("d", os.O_RDONLY)
			c.must(err)
			defer lister.Release(dir.File)
			k, began := &client.Caller{}, time.Now()
			c.must(lister.Readdir(k, dir.File, 2, func(row *client.DirEntry) bool {
				if late {
					c.must(logs[row.Name].write([]byte("x"), size-1))
				}
				_, err := lister.Lookup(k, dir.Ino(), row.Name)
				c.must(err)
				if a, err := lister.Getattr(k, row.Ino); err != nil || a.Size != size {
					c.Fatalf("%s has size %d (%v), want %d", row.Name, a.Size, err, size)
				}
				return true
			}))
			return time.Since(began)
		}
		list(2, false)
		if took := list(4, false); took > count*delay/3 {
			c.Errorf("%d stats took %v of virtual time, at a delay of %v", count, took, delay)
		}
		list(6, true)
	})
}
