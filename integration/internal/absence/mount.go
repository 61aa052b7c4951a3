package absence

import (
	"cmp"
	"io"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/internal/site"
	"github.com/capstan-fs/capstan/integration/internal/sys"
	"github.com/capstan-fs/capstan/internal/testkit/witness"
)

// mount is an agent as a witness.Mount.
type mount struct {
	*site.Agent
	host *site.Client
}

func (m mount) do(c sys.Call) error {
	_, err := m.Call(c)
	return err
}

func (m mount) Mkdir(name string) error { return m.do(sys.Call{Verb: sys.Mkdir, Path: name}) }
func (m mount) Sync() error             { return m.host.Sync() }

func (m mount) Rename(from, to string) error {
	return m.do(sys.Call{Verb: sys.Rename, Path: from, To: to})
}

func (m mount) Setxattr(name, key string, value []byte) error {
	return m.do(sys.Call{Verb: sys.Setxattr, Path: name, To: key, Data: value})
}

func (m mount) Stat(name string) (witness.Attr, error) {
	r, err := m.Call(sys.Call{Verb: sys.Stat, Path: name})
	return witness.Attr{Size: int(r.Stat.Size), MtimeNs: r.Stat.Mtim.Nano()}, err
}

func (m mount) Open(name string, flags int) (witness.File, error) { return m.open(name, flags) }

func (m mount) open(name string, flags int) (file, error) {
	r, err := m.Call(sys.Call{Verb: sys.Open, Path: name, N: flags})
	return file{m, name, r.N}, err
}

func (m mount) ReadFile(name string) ([]byte, error) {
	f, err := m.open(name, unix.O_RDONLY)
	if err != nil {
		return nil, err
	}
	r, err := m.Call(sys.Call{Verb: sys.Pread, Path: name, FD: f.fd, N: 64 << 10})
	return r.Data, cmp.Or(err, f.Close())
}

type file struct {
	m    mount
	path string
	fd   int
}

func (f file) do(v sys.Verb, n int) error {
	return f.m.do(sys.Call{Verb: v, Path: f.path, FD: f.fd, N: n})
}

func (f file) Fsync() error { return f.do(sys.Fsync, 0) }
func (f file) Close() error { return f.do(sys.Close, 0) }

func (f file) Flock(wait bool) error {
	if wait {
		return f.do(sys.Flock, unix.LOCK_EX)
	}
	return f.do(sys.Flock, unix.LOCK_EX|unix.LOCK_NB)
}

func (f file) Pwrite(data []byte, off int) error {
	r, err := f.m.Call(sys.Call{Verb: sys.Pwrite, Path: f.path, FD: f.fd, Off: int64(off), Data: data})
	if err == nil && r.N < len(data) {
		return io.ErrShortWrite
	}
	return err
}
