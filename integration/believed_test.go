package integration

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// changes is a file that one mount changes step by step, while descriptors of another one, opened before, read it.
// done is the last step whose system call has returned, begun the last that was started: a read shows a state
// between what was done before it and what was begun when it had ended.
type changes struct {
	f           *os.File // the writer's
	done, begun atomic.Int64
	quiet       atomic.Int64 // the last step that a read showed while nothing changed
}

// read is one read that must show what it may. The writer goes on when one was not disturbed.
func (c *changes) read(f *os.File, check func(*changes, *os.File) error) error {
	from := c.done.Load()
	err := check(c, f)
	if to := c.begun.Load(); from == to {
		c.quiet.Store(to)
	}
	return err
}

// step makes one change.
func (c *changes) step(n int64, change func() error) error {
	c.begun.Store(n)
	if err := change(); err != nil {
		return fmt.Errorf("step %d: %w", n, err)
	}
	c.done.Store(n)
	return nil
}

// record is what step n writes.
func record(n int64) []byte {
	b := make([]byte, 40)
	for at := 0; at < len(b); at += 8 {
		binary.BigEndian.PutUint64(b[at:], uint64(n))
	}
	return b
}

// cutSize is how long a file of x is after step n: it grows by odd lengths and is cut now and then, at times to nothing.
func cutSize(n int64) int64 {
	switch {
	case n < 0, n%11 == 10:
		return 0
	case n%5 == 4:
		return (n * 631) % 5000
	}
	return 5000 + (n%11)*1777
}

// What a read() shows is no older than the last change that had returned when it began, on whichever mount: also
// through a descriptor that was opened when nobody wrote, so that the kernel keeps pages for it and goes by what it
// believes of the size, and while other threads ask the kernel for attributes of the same file.
func TestReadsShowWhatOthersHaveWritten(t *testing.T) {
	const readers, steps = 3, 150
	scenes := map[string]struct {
		write func(c *changes, n int64) error
		read  func(c *changes, r *os.File) error
	}{
		"append": {
			func(c *changes, n int64) error {
				_, err := c.f.WriteAt(record(n), n*40)
				return err
			},
			func(c *changes, r *os.File) error {
				n := c.done.Load()
				b := make([]byte, 80)
				got, err := r.ReadAt(b, n*40)
				if err != nil && err != io.EOF {
					return err
				}
				if got < 40 || !bytes.Equal(b[:40], record(n)) {
					return fmt.Errorf("record %d, written before the read began, reads %x", n, b[:got])
				}
				return nil
			},
		},
		"overwrite": {
			func(c *changes, n int64) error {
				_, err := c.f.WriteAt(record(n), 0)
				return err
			},
			func(c *changes, r *os.File) error {
				from := c.done.Load()
				b := make([]byte, 40)
				if _, err := r.ReadAt(b, 0); err != nil {
					return err
				}
				to, got := c.begun.Load(), int64(binary.BigEndian.Uint64(b))
				if got < from || got > to {
					return fmt.Errorf("shows step %d, not one of %d to %d", got, from, to)
				}
				return nil
			},
		},
		"cut": {
			func(c *changes, n int64) error {
				was, size := cutSize(n-1), cutSize(n)
				if size <= was {
					return c.f.Truncate(size)
				}
				_, err := c.f.WriteAt(bytes.Repeat([]byte("x"), int(size-was)), was)
				return err
			},
			func(c *changes, r *os.File) error {
				from := c.done.Load()
				b := make([]byte, 30000)
				n, err := r.ReadAt(b, 0)
				if err != nil && err != io.EOF {
					return err
				}
				if c.begun.Load() != from {
					return nil // pages of several states, as of any file system
				}
				if at := bytes.IndexByte(b[:n], 0); at >= 0 || int64(n) != cutSize(from) {
					return fmt.Errorf("step %d: %d bytes, the first zero at %d; want %d without one", from, n, at, cutSize(from))
				}
				return nil
			},
		},
		"seek": {
			func(c *changes, n int64) error {
				_, err := c.f.WriteAt([]byte("x"), n*1000)
				return err
			},
			func(c *changes, r *os.File) error {
				from := c.done.Load()
				end, err := r.Seek(0, io.SeekEnd)
				if err == nil && end < from*1000+1 {
					return fmt.Errorf("step %d: ends at %d", from, end)
				}
				return err
			},
		},
	}
	c := harness.Up(t)
	a, b := c.Mount(), c.Mount()
	for name, s := range scenes {
		t.Run(name, func(t *testing.T) {
			must(t, os.WriteFile(filepath.Join(a, name), []byte("x"), 0o644)) // handles of an empty file are direct
			var fs [readers]*os.File
			for i := range fs {
				f, err := os.Open(filepath.Join(b, name))
				must(t, err)
				defer f.Close()
				fs[i] = f
			}
			w, err := os.OpenFile(filepath.Join(a, name), os.O_RDWR, 0)
			must(t, err)
			defer w.Close()
			ch := &changes{f: w}
			must(t, ch.step(0, func() error { return s.write(ch, 0) }))

			var over atomic.Bool
			var wg sync.WaitGroup
			loop := func(what string, f func() error) {
				wg.Add(1)
				go func() {
					defer wg.Done()
					for n := 0; !over.Load(); n++ {
						if err := f(); err != nil {
							t.Errorf("%s, round %d: %v", what, n, err)
							return
						}
					}
				}()
			}
			for i, f := range fs {
				loop(fmt.Sprint("reader ", i), func() error { return ch.read(f, s.read) })
			}
			loop("stat", func() error { _, err := os.Stat(filepath.Join(b, name)); return err })
			loop("fstat", func() error { _, err := fs[0].Stat(); return err })
			for n := int64(1); n < steps && !t.Failed(); n++ {
				testkit.Await(t, "the readers", func() bool { return ch.quiet.Load() >= n-1 || t.Failed() })
				if err := ch.step(n, func() error { return s.write(ch, n) }); err != nil {
					t.Error(err)
				}
			}
			over.Store(true)
			wg.Wait()
		})
	}
	t.Run("seek where it is cut", func(t *testing.T) {
		w, err := os.Create(filepath.Join(a, "cut2"))
		must(t, err)
		defer w.Close()
		must(t, w.Truncate(1))
		r, err := os.Open(filepath.Join(b, "cut2"))
		must(t, err)
		defer r.Close()
		for n := range int64(30) {
			must(t, w.Truncate(cutSize(n)))
			if end, err := r.Seek(0, io.SeekEnd); err != nil || end != cutSize(n) {
				t.Fatalf("step %d: ends at %d, %v; want %d", n, end, err, cutSize(n))
			}
		}
	})
}
