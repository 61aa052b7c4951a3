package livesim

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"strings"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/monc"
	"github.com/capstan-fs/capstan/wire"
)

// patience ends a call that would otherwise keep virtual time running for ever. It outlasts every fault.
const patience = 8 * time.Minute

// user is a client with calls by path. Like a kernel with ample memory, it forgets no inode.
type user struct {
	*client.Client
	c       *cluster
	host    string
	mons    *monc.Client
	program uint32 // the PID of its calls
}

func (c *cluster) clientConfig(host string, mons *monc.Client) client.Config {
	log := c.log(host)
	cfg := client.Config{Host: host, Log: log, Wrong: c.bugs,
		Cluster: client.NewCluster(client.ClusterConfig{Net: plug{c.net, host}, Maps: mons, Cluster: clusterID, Log: log})}
	if c.configure != nil {
		c.configure(&cfg)
	}
	return cfg
}

func (c *cluster) mount() *user {
	u := &user{c: c, program: 1, host: fmt.Sprintf("client.%d", len(c.clients))}
	u.mons = c.dialMonitors(u.host)
	ctx, cancel := context.WithTimeout(c.Context(), patience)
	defer cancel()
	var err error
	if u.Client, err = client.New(ctx, c.clientConfig(u.host, u.mons)); err != nil {
		u.mons.Close()
		c.Fatal(err)
	}
	u.SetAsync(true)
	c.clients = append(c.clients, u)
	return u
}

func (u *user) kill() {
	u.c.net.setDown(u.host, true)
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	_ = u.Close(ctx) // it reports what it could not flush
	u.mons.Close()
}

func (u *user) setCut(cut bool) { u.c.net.setCut(u.host, cut) }

// call runs op as root and as program 1, for at most patience.
func call(op func(*client.Caller) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	return op(&client.Caller{PID: 1, Cancel: ctx.Done()})
}

// as returns the same client for another program.
func (u *user) as(program uint32) *user {
	other := *u
	other.program = program
	return &other
}

func (u *user) call(op func(*client.Caller) error) error {
	return call(func(k *client.Caller) error {
		k.PID = u.program
		return op(k)
	})
}

func (u *user) sync() error {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	return u.Sync(ctx)
}

func (u *user) resolve(k *client.Caller, name string) (wire.Ino, error) {
	ino := wire.RootIno
	for part := range strings.SplitSeq(name, "/") {
		if part == "." {
			continue
		}
		e, err := u.Lookup(k, ino, part)
		if err != nil {
			return 0, err
		}
		ino = e.Ino
	}
	return ino, nil
}

// inDir runs op on the directory and the last component of name.
func (u *user) inDir(verb, name string, op func(k *client.Caller, dir wire.Ino, base string) error) error {
	err := u.call(func(k *client.Caller) error {
		dir, err := u.resolve(k, path.Dir(name))
		if err != nil {
			return err
		}
		return op(k, dir, path.Base(name))
	})
	if err != nil {
		return fmt.Errorf("%s: %s %s: %w", u.host, verb, name, err)
	}
	return nil
}

func (u *user) mkdir(name string) error {
	return u.inDir("mkdir", name, func(k *client.Caller, dir wire.Ino, base string) error {
		_, err := u.Mknod(k, dir, base, client.Make{Mode: syscall.S_IFDIR | 0o755})
		return err
	})
}

func (u *user) remove(name string) error { return u.inDir("remove", name, u.Unlink) }

func (u *user) rename(from, to string) error {
	return u.inDir("rename", from, func(k *client.Caller, dir wire.Ino, base string) error {
		newDir, err := u.resolve(k, path.Dir(to))
		if err != nil {
			return err
		}
		return u.Rename(k, dir, base, newDir, path.Base(to), 0)
	})
}

func (u *user) open(name string, flags int) (f *file, err error) {
	f = &file{u: u}
	return f, u.inDir("open", name, func(k *client.Caller, dir wire.Ino, base string) error {
		e, err := u.Lookup(k, dir, base)
		if errors.Is(err, syscall.ENOENT) && flags&os.O_CREATE != 0 {
			_, f.File, err = u.Create(k, dir, base, 0o644, 0, uint32(flags))
		} else if err == nil {
			f.File, err = u.Open(k, e.Ino, uint32(flags), false)
		}
		return err
	})
}

// writeFile writes at the start of a file, which it creates if needed, and closes it.
func (u *user) writeFile(name string, data []byte) error {
	f, err := u.open(name, os.O_WRONLY|os.O_CREATE)
	if err != nil {
		return err
	}
	return errors.Join(f.write(data, 0), f.close())
}

func (u *user) readFile(name string) ([]byte, error) {
	f, err := u.open(name, os.O_RDONLY)
	if err != nil {
		return nil, err
	}
	defer u.Release(f.File)
	return f.read()
}

// expect fails the test unless the file has this content. nil stands for no file.
func (u *user) expect(name string, want []byte) {
	u.c.Helper()
	got, err := u.readFile(name)
	if want == nil && errors.Is(err, syscall.ENOENT) {
		return
	}
	if err != nil || want == nil || !bytes.Equal(got, want) {
		u.c.Errorf("%s reads %s as %d bytes %.20q (%v), want %d bytes %.20q", u.host, name, len(got), got, err, len(want), want)
	}
}

type file struct {
	*client.File
	u *user
}

func (f *file) write(data []byte, off uint64) error {
	return f.u.call(func(k *client.Caller) error {
		_, err := f.u.Write(k, f.File, data, off, client.WriteFlags{})
		return err
	})
}

func (f *file) read() (data []byte, err error) {
	err = f.u.call(func(k *client.Caller) error {
		f.Direct = true
		data, err = f.u.Read(k, f.File, 0, 1<<20)
		return err
	})
	return data, err
}

func (f *file) fsync() error {
	return f.u.call(func(k *client.Caller) error { return f.u.Fsync(k, f.File) })
}

func (f *file) flock(typ wire.LockType, wait bool) error {
	l := wire.FileLock{Type: typ, Flock: true, Wait: wait, Owner: 1, End: client.EndOfFile}
	return f.u.call(func(k *client.Caller) error { return f.u.Setlk(k, f.File, l) })
}

// lockByte takes or drops an fcntl lock, without waiting.
func (f *file) lockByte(typ wire.LockType, at uint64) error {
	l := wire.FileLock{Type: typ, Owner: 2, Start: at, End: at}
	return f.u.call(func(k *client.Caller) error { return f.u.Setlk(k, f.File, l) })
}

func (f *file) close() error {
	defer f.u.Release(f.File)
	f.u.UnlockOwner(f.File, 1, true)
	return f.u.CloseError(f.File)
}

// large is content that is too long to be stored in an inode.
func large(word string) []byte { return bytes.Repeat([]byte(word), inlineMax/len(word)+1) }
