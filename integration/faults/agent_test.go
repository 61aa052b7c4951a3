package faults

import (
	"cmp"
	"fmt"
	"io"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/internal/site"
	"github.com/capstan-fs/capstan/integration/internal/sys"
)

// agent has the calls that the checkers make.
type agent struct {
	process atomic.Pointer[site.Agent] // a remount replaces it while the checkers run
}

func startAgent(t *testing.T, mountpoint string) *agent {
	a := new(agent)
	a.start(t, mountpoint)
	return a
}

func (a *agent) start(t *testing.T, mountpoint string) {
	a.process.Store(site.StartAgent(t, mountpoint))
}
func (a *agent) Kill() { a.process.Load().Kill() }

func (a *agent) Call(c sys.Call) (sys.Result, error) { return a.process.Load().Call(c) }

func (a *agent) do(c sys.Call) error {
	_, err := a.Call(c)
	return err
}

func (a *agent) mkdir(path string) error  { return a.do(sys.Call{Verb: sys.Mkdir, Path: path}) }
func (a *agent) unlink(path string) error { return a.do(sys.Call{Verb: sys.Unlink, Path: path}) }
func (a *agent) rename(from, to string) error {
	return a.do(sys.Call{Verb: sys.Rename, Path: from, To: to})
}

// file is an open file of an agent.
type file struct {
	a    *agent
	path string
	fd   int
}

func (a *agent) open(path string, flags int) (file, error) {
	opener := new(agent) // the descriptor would mean another file in a later process
	opener.process.Store(a.process.Load())
	r, err := opener.Call(sys.Call{Verb: sys.Open, Path: path, N: flags})
	return file{opener, path, r.N}, err
}

// with opens a file for the duration of use.
func (a *agent) with(path string, flags int, use func(file) error) error {
	f, err := a.open(path, flags)
	if err != nil {
		return err
	}
	return cmp.Or(use(f), f.do(sys.Close, 0))
}

func (f file) do(v sys.Verb, n int) error {
	return f.a.do(sys.Call{Verb: v, Path: f.path, FD: f.fd, N: n})
}

func (f file) sync() error { return f.do(sys.Fsync, 0) }

func (f file) readAt(off int64, n int) ([]byte, error) {
	r, err := f.a.Call(sys.Call{Verb: sys.Pread, Path: f.path, FD: f.fd, Off: off, N: n})
	return r.Data, err
}

func (f file) writeAt(off int64, data []byte) error {
	for len(data) > 0 {
		r, err := f.a.Call(sys.Call{Verb: sys.Pwrite, Path: f.path, FD: f.fd, Off: off, Data: data})
		if err != nil {
			return err
		}
		if r.N == 0 {
			return fmt.Errorf("pwrite %s: %w", f.path, io.ErrShortWrite)
		}
		off, data = off+int64(r.N), data[r.N:]
	}
	return nil
}

func (f file) writeSynced(off int64, data []byte) error {
	if err := f.writeAt(off, data); err != nil {
		return err
	}
	return f.sync()
}

const creating = unix.O_RDWR | unix.O_CREAT

// put writes a file and syncs it.
func (a *agent) put(path string, data []byte) error {
	return a.with(path, creating, func(f file) error { return f.writeSynced(0, data) })
}

// get reads up to n bytes of a file.
func (a *agent) get(path string, n int) (data []byte, err error) {
	err = a.with(path, unix.O_RDONLY, func(f file) (err error) {
		data, err = f.readAt(0, n)
		return err
	})
	return data, err
}

func (a *agent) syncDir(path string) error { return a.with(path, unix.O_RDONLY, file.sync) }
