package logged

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/internal/logged/model"
	"github.com/capstan-fs/capstan/integration/internal/site"
	"github.com/capstan-fs/capstan/integration/internal/sys"
)

// maxFileBytes is more than any program writes to a file.
const maxFileBytes = 2 << 20

// folder is a directory tree with the log of all calls in it. Programs that share a folder take
// turns, unless they only read.
type folder struct {
	path string // from the top of the mount, like all paths in the log

	mu    sync.Mutex
	calls []model.Call
}

func (f *folder) in(name string) string { return f.path + "/" + name }

func (f *folder) add(c model.Call) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.calls = append(f.calls, c)
}

// program is a process that logs its calls. Each method reports whether its call has succeeded, and
// leaves the error in the log.
type program struct {
	*folder
	agent *site.Agent
	user  int

	syncScope model.Op // SyncUser or SyncAll
	capstan   string   // a copy of the command that any user can run
}

// handle is an open file.
type handle struct {
	path string
	fd   int
}

func (p *program) log(c model.Call, err error) bool {
	c.User = p.user
	c.Err = err
	p.add(c)
	return err == nil
}

func (p *program) do(c sys.Call) error {
	_, err := p.agent.Call(c)
	return err
}

func (p *program) open(path string, flags int) (fd int, err error) {
	r, err := p.agent.Call(sys.Call{Verb: sys.Open, Path: path, N: flags})
	return r.N, err
}

// with opens a file for the duration of use.
func (p *program) with(path string, flags int, use func(fd int) error) error {
	fd, err := p.open(path, flags)
	if err != nil {
		return err
	}
	return cmp.Or(use(fd), p.do(sys.Call{Verb: sys.Close, Path: path, FD: fd}))
}

// run runs a command as a child.
func (p *program) run(args ...string) error {
	r, err := p.agent.Call(sys.Call{Verb: sys.Exec, Path: args[0], Args: args})
	if err == nil && r.N != 0 {
		return fmt.Errorf("%s: exit status %d: %q", args[0], r.N, r.Data)
	}
	return err
}

// create returns nil if it fails. copyOf may be empty.
func (p *program) create(path, copyOf string) *handle {
	fd, err := p.open(path, unix.O_WRONLY|unix.O_CREAT|unix.O_EXCL)
	if !p.log(model.Call{Op: model.Create, Path: path, CopyOf: copyOf}, err) {
		return nil
	}
	return &handle{path: path, fd: fd}
}

// reopen returns nil if it fails, which changes and reports nothing.
func (p *program) reopen(path string) *handle {
	fd, err := p.open(path, unix.O_WRONLY)
	if err != nil {
		p.log(model.Call{Op: model.Read, Path: path}, err)
		return nil
	}
	return &handle{path: path, fd: fd}
}

func (p *program) write(h *handle, offset int, data []byte) bool {
	r, err := p.agent.Call(sys.Call{Verb: sys.Pwrite, Path: h.path, FD: h.fd, Off: int64(offset), Data: data})
	if err == nil && r.N < len(data) {
		err = io.ErrShortWrite
	}
	return p.log(model.Call{Op: model.Write, Path: h.path, Offset: offset, Data: data}, err)
}

func (p *program) close(h *handle) bool {
	return p.log(model.Call{Op: model.Close, Path: h.path}, p.do(sys.Call{Verb: sys.Close, Path: h.path, FD: h.fd}))
}

// put makes a file and closes it. copyOf may be empty.
func (p *program) put(path, copyOf string, data []byte) bool {
	h := p.create(path, copyOf)
	if h == nil {
		return false
	}
	written := p.write(h, 0, data)
	return p.close(h) && written
}

func (p *program) truncate(path string) bool {
	return p.log(model.Call{Op: model.Truncate, Path: path}, p.do(sys.Call{Verb: sys.Truncate, Path: path}))
}

func (p *program) rename(from, to string) bool {
	return p.log(model.Call{Op: model.Rename, Path: from, To: to}, p.do(sys.Call{Verb: sys.Rename, Path: from, To: to}))
}

func (p *program) unlink(path string) bool {
	return p.log(model.Call{Op: model.Unlink, Path: path}, p.do(sys.Call{Verb: sys.Unlink, Path: path}))
}

func (p *program) fsync(h *handle) bool {
	return p.log(model.Call{Op: model.Fsync, Path: h.path}, p.do(sys.Call{Verb: sys.Fsync, Path: h.path, FD: h.fd}))
}

// fsyncName syncs a file or a directory through a new handle, as `sync PATH` does.
func (p *program) fsyncName(op model.Op, path string) bool {
	err := p.with(path, unix.O_RDONLY, func(fd int) error { return p.do(sys.Call{Verb: sys.Fsync, Path: path, FD: fd}) })
	return p.log(model.Call{Op: op, Path: path}, err)
}

func (p *program) capstanSync() bool {
	return p.log(model.Call{Op: p.syncScope, Path: p.path}, p.run(p.capstan, "sync", p.path))
}

func (p *program) syncFS() bool {
	return p.log(model.Call{Op: p.syncScope, Path: p.path}, p.run("sync", "-f", p.path))
}

// read reads a whole file.
func (p *program) read(path string) bool {
	data, err := readFile(p.agent, path)
	if errors.Is(err, unix.ENOENT) {
		return p.log(model.Call{Op: model.Read, Path: path, Missing: true}, nil)
	}
	return p.log(model.Call{Op: model.Read, Path: path, Data: data}, err)
}

func readFile(a *site.Agent, path string) ([]byte, error) {
	opened, err := a.Call(sys.Call{Verb: sys.Open, Path: path, N: unix.O_RDONLY})
	if err != nil {
		return nil, err
	}
	data, err := readToEnd(a, path, opened.N)
	_, closeErr := a.Call(sys.Call{Verb: sys.Close, Path: path, FD: opened.N})
	return data, cmp.Or(err, closeErr)
}

func readToEnd(a *site.Agent, path string, fd int) (data []byte, err error) {
	const piece = 256 << 10
	for len(data) <= maxFileBytes {
		r, err := a.Call(sys.Call{Verb: sys.Pread, Path: path, FD: fd, Off: int64(len(data)), N: piece})
		if err != nil || r.N == 0 {
			return data, err
		}
		data = append(data, r.Data...)
	}
	return data, nil
}
