package livesim

import (
	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/testkit/witness"
	"github.com/capstan-fs/capstan/wire"
)

// mountOf is a user as a witness.Mount.
type mountOf struct{ u *user }

func (m mountOf) Mkdir(name string) error              { return m.u.mkdir(name) }
func (m mountOf) Rename(from, to string) error         { return m.u.rename(from, to) }
func (m mountOf) ReadFile(name string) ([]byte, error) { return m.u.readFile(name) }
func (m mountOf) Sync() error                          { return m.u.sync() }

func (m mountOf) Setxattr(name, key string, value []byte) error {
	return m.u.setxattr(name, key, string(value))
}

func (m mountOf) Open(name string, flags int) (witness.File, error) {
	f, err := m.u.open(name, flags)
	return fileOf{f}, err
}

func (m mountOf) Stat(name string) (attr witness.Attr, err error) {
	err = m.u.on(name, func(k *client.Caller, ino wire.Ino) error {
		a, err := m.u.Getattr(k, ino)
		attr = witness.Attr{Size: int(a.Size), MtimeNs: a.Mtime.Sec*1e9 + int64(a.Mtime.Nsec)}
		return err
	})
	return attr, err
}

// fileOf is a file as a witness.File.
type fileOf struct{ f *file }

func (f fileOf) Pwrite(data []byte, off int) error { return f.f.write(data, uint64(off)) }
func (f fileOf) Fsync() error                      { return f.f.fsync() }
func (f fileOf) Flock(wait bool) error             { return f.f.flock(wire.LockWrite, wait) }
func (f fileOf) Close() error                      { return f.f.close() }
