package serial

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strconv"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"
)

const (
	blockBytes = 1 << 20
	smallBytes = 110_000
)

// step is the work of one thread in a directory of its own. buf has blockBytes random bytes.
type step func(dir string, buf []byte) error

// workload is one row of the result, on a new mount. Its files come from the earlier ones of its group, or from
// prepare.
type workload struct {
	name    string
	prepare step // on another mount
	warm    step // on its own mount, before it is measured
	run     step
}

// groups are the workloads, by the name that -only takes.
func groups(o options) map[string][]workload {
	return map[string][]workload{
		"stream": {
			{name: "streaming write", run: func(dir string, buf []byte) error { return write(dir+"/big", buf, o.mib, true) }},
			{name: "streaming read", run: func(dir string, buf []byte) error { return read(dir+"/big", buf, o.mib*blockBytes) }},
		},
		"meta": {
			{name: "create", run: eachFile("empty", o.files, func(name string, _ []byte) error { return write(name, nil, 0, false) })},
			{name: "stat, cold", run: eachFile("empty", o.files, stat)},
			{name: "stat, cached", warm: eachFile("empty", o.files, stat), run: eachFile("empty", o.files, statInMount)},
		},
		"small": {{name: "read 110 KB files",
			prepare: eachFile("small", o.small, func(name string, buf []byte) error { return write(name, buf[:smallBytes], 1, false) }),
			run:     eachFile("small", o.small, func(name string, buf []byte) error { return read(name, buf, smallBytes) })}},
	}
}

// inThreads prepares n threads for s, and returns the function that runs them.
func inThreads(root string, n int, s step) (run func() error, err error) {
	dirs, bufs := make([]string, n), make([][]byte, n)
	for i := range n {
		dirs[i], bufs[i] = filepath.Join(root, strconv.Itoa(i)), make([]byte, blockBytes)
		rand.Read(bufs[i])
		if err := os.MkdirAll(dirs[i], 0o755); err != nil {
			return nil, err
		}
	}
	return func() error {
		var g errgroup.Group
		for i := range n {
			g.Go(func() error {
				runtime.LockOSThread()
				return s(dirs[i], bufs[i])
			})
		}
		return g.Wait()
	}, nil
}

func eachFile(prefix string, n int, s step) step {
	return func(dir string, buf []byte) error {
		for i := range n {
			if err := s(filepath.Join(dir, prefix+strconv.Itoa(i)), buf); err != nil {
				return err
			}
		}
		return nil
	}
}

func write(name string, block []byte, blocks int, sync bool) error {
	f, err := os.Create(name)
	if err != nil {
		return err
	}
	for i := 0; i < blocks && err == nil; i++ {
		_, err = f.Write(block)
	}
	if sync && err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

func read(name string, buf []byte, want int) (err error) {
	f, err := os.Open(name)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	got := 0
	for n := 0; err == nil; got += n {
		n, err = f.Read(buf)
	}
	if err != io.EOF {
		return err
	}
	if got != want {
		return fmt.Errorf("%s has %d bytes, want %d", name, got, want)
	}
	return nil
}

func stat(name string, _ []byte) error {
	_, err := os.Stat(name)
	return err
}

// statInMount bypasses the kernel's cache, which would leave the mount nothing to do.
func statInMount(name string, _ []byte) error {
	var x unix.Statx_t
	for range 5 {
		if err := unix.Statx(unix.AT_FDCWD, name, unix.AT_STATX_FORCE_SYNC, unix.STATX_BASIC_STATS, &x); err != nil {
			return fmt.Errorf("statx %s: %w", name, err)
		}
	}
	return nil
}
