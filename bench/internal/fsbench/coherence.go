package fsbench

import (
	"encoding/binary"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

func (b *bench) rounds() int { return max(b.count/2, 1) }

// share creates name through the first mount and returns its path on both.
func (b *bench) share(name string, create func(path string) error) ([2]string, error) {
	paths := [2]string{b.a + "/" + name, b.b + "/" + name}
	if err := create(paths[0]); err != nil {
		return paths, err
	}
	return paths, waitFor(paths[1])
}

// visibility stores a rising counter while another thread loads it in a loop. An operation lasts
// from the store until the reader has seen the value.
func (b *bench) visibility(store, load func([]byte) error) (result, error) {
	var stored atomic.Uint64
	var finished atomic.Bool
	seen := make(chan struct{}, b.rounds())
	writer := func(w *worker) error {
		defer finished.Store(true)
		return w.repeat(b.rounds(), func(i int) error {
			if err := store(binary.LittleEndian.AppendUint64(nil, uint64(i+1))); err != nil {
				return err
			}
			stored.Add(1)
			select {
			case <-seen:
			case <-time.After(min(b.limit, patience)): // the reader counts the stale loads
			}
			return nil
		})
	}
	reader := func(w *worker) error {
		defer close(seen)
		buf := make([]byte, 8)
		for newest := uint64(0); !finished.Load(); clear(buf) {
			floor := stored.Load()
			if err := load(buf); err != nil && !errors.Is(err, errShort) { // an empty file reads as 0
				return err
			}
			value := binary.LittleEndian.Uint64(buf)
			if value < floor {
				w.violations++
			}
			if value > newest && value <= uint64(b.rounds()) {
				newest = value
				seen <- struct{}{}
			}
		}
		return nil
	}
	return b.measure(2, func(w *worker) error {
		if w.id == 0 {
			return writer(w)
		}
		return reader(w)
	})
}

func createCounter(path string) error {
	return withFile(path, createNew, func(fd int) error { return writeSync(fd, make([]byte, 8)) })
}

// visibilityOpen keeps the file open on both mounts.
func (b *bench) visibilityOpen() (res result, err error) {
	file, err := b.share("counter", createCounter)
	if err != nil {
		return res, err
	}
	to, err := open(file[0], unix.O_RDWR)
	if err != nil {
		return res, err
	}
	defer closeInto(&err, to)
	from, err := open(file[1], unix.O_RDONLY)
	if err != nil {
		return res, err
	}
	defer closeInto(&err, from)
	return b.visibility(
		func(p []byte) error { return pwrite(to, p, 0) },
		func(p []byte) error { return pread(from, p, 0) })
}

// visibilityCloseToOpen reopens the file for each access, which close-to-open consistency covers.
func (b *bench) visibilityCloseToOpen() (result, error) {
	file, err := b.share("counter.c2o", createCounter)
	if err != nil {
		return result{}, err
	}
	store := func(p []byte) error {
		return withFile(file[0], unix.O_CREAT|unix.O_WRONLY, func(fd int) error { return pwrite(fd, p, 0) })
	}
	load := func(p []byte) error {
		return withFile(file[1], unix.O_RDONLY, func(fd int) error { return pread(fd, p, 0) })
	}
	return b.visibility(store, load)
}

// nameVisibility changes a fresh name in each round and checks it once on the second mount. The rate
// is that of whole rounds, and the latency that of the check.
func (b *bench) nameVisibility(name string, change func(onA, onB string) error, check func(onB string) (bool, error)) (result, error) {
	dir, err := b.share(name, mkdir)
	if err != nil {
		return result{}, err
	}
	return b.measure(1, func(w *worker) error {
		for i := 0; i < b.rounds() && w.hasTime(); i++ {
			file := fmt.Sprintf("/f%d", i)
			if err := change(dir[0]+file, dir[1]+file); err != nil {
				return err
			}
			start := time.Now()
			if ok, err := check(dir[1] + file); err != nil {
				return err
			} else if !ok {
				w.violations++
			}
			w.latencies = append(w.latencies, time.Since(start))
		}
		return nil
	})
}

// createVisibility first looks the name up so many times, to let the second mount cache its absence.
func (b *bench) createVisibility(lookups int) (result, error) {
	return b.nameVisibility(fmt.Sprint("create", lookups), func(onA, onB string) error {
		for range lookups {
			if _, err := exists(onB); err != nil {
				return err
			}
		}
		return touch(onA)
	}, exists)
}

// renameVisibility lets the second mount cache the old name and the absence of the new one.
func (b *bench) renameVisibility() (result, error) {
	change := func(onA, onB string) error {
		if err := touch(onA); err != nil {
			return err
		}
		if err := waitFor(onB); err != nil {
			return err
		}
		if _, err := exists(onB + ".new"); err != nil {
			return err
		}
		return rename(onA, onA+".new")
	}
	return b.nameVisibility("rename", change, func(onB string) (bool, error) {
		hasNew, errNew := exists(onB + ".new")
		hasOld, errOld := exists(onB)
		return hasNew && !hasOld, errors.Join(errNew, errOld)
	})
}
