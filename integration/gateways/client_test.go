package gateways

import (
	"bytes"
	"errors"
	"fmt"
	"path"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/internal/sys"
	"github.com/capstan-fs/capstan/integration/leash"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// mount is the shared directory as one client has mounted it.
type mount struct {
	name string
	dir  string
	nfs  bool
	do   func(sys.Call, *sys.Result) error
}

// client is a test's own directory, seen through a mount.
type client struct {
	mount
	t *testing.T
}

// meet makes a directory for the test and returns it as two mounts see it.
func meet(t *testing.T, a, b mount) (client, client) {
	dir := fmt.Sprint("dir", directories.Add(1))
	client{a, t}.must(sys.Call{Verb: sys.Mkdir, Path: dir})
	a.dir, b.dir = path.Join(a.dir, dir), path.Join(b.dir, dir)
	return client{a, t}, client{b, t}
}

type outcome struct {
	sys.Result
	err error
}

// start begins a call. Its paths are relative to the client's directory, unless it has a descriptor.
func (c client) start(call sys.Call) <-chan outcome {
	if call.FD == 0 && call.Verb != sys.Mount {
		call.Path, call.To = path.Join(c.dir, call.Path), path.Join(c.dir, call.To)
	}
	done := make(chan outcome, 1)
	go func() {
		var o outcome
		if o.err = c.do(call, &o.Result); o.err == nil && o.Errno != 0 {
			o.err = o.Errno
		}
		done <- o
	}()
	return done
}

func (c client) finish(what sys.Verb, done <-chan outcome) outcome {
	c.t.Helper()
	select {
	case o := <-done:
		return o
	case <-time.After(testkit.TimeLeft(c.t)):
		leash.Timeoutf(c.t, "%s: %s has not returned", c.name, what)
		return outcome{}
	}
}

func (c client) try(call sys.Call) outcome {
	c.t.Helper()
	return c.finish(call.Verb, c.start(call))
}

func (c client) must(call sys.Call) sys.Result {
	c.t.Helper()
	o := c.try(call)
	if o.err != nil {
		c.t.Fatalf("%s: %s %s: %v", c.name, call.Verb, call.Path, o.err)
	}
	return o.Result
}

// fails expects one of the errors.
func (c client) fails(call sys.Call, want ...unix.Errno) {
	c.t.Helper()
	var got unix.Errno
	if err := c.try(call).err; !errors.As(err, &got) || !slices.Contains(want, got) {
		c.t.Fatalf("%s: %s %s: %v, want %v", c.name, call.Verb, call.Path, err, want)
	}
}

// file is an open file. The end of the test closes it.
type file struct {
	client
	fd int
}

func (c client) open(name string, flags int) *file {
	c.t.Helper()
	return c.opened(sys.Call{Verb: sys.Open, Path: name, N: flags})
}

func (c client) opened(call sys.Call) *file {
	c.t.Helper()
	f := &file{c, c.must(call).N}
	c.t.Cleanup(f.close)
	return f
}

func (f *file) close() {
	f.t.Helper()
	if fd := f.fd; fd != 0 {
		f.fd = 0
		f.must(sys.Call{Verb: sys.Close, FD: fd})
	}
}

func (f *file) write(off int64, data []byte) {
	f.t.Helper()
	if n := f.must(sys.Call{Verb: sys.Pwrite, FD: f.fd, Off: off, Data: data}).N; n != len(data) {
		f.t.Fatalf("%s: wrote %d of %d bytes", f.name, n, len(data))
	}
}

func (f *file) holds(want []byte) {
	f.t.Helper()
	if got := f.must(sys.Call{Verb: sys.Pread, FD: f.fd, N: len(want) + 1}).Data; !bytes.Equal(got, want) {
		f.t.Fatalf("%s: read %d bytes %.20q, want %d bytes %.20q", f.name, len(got), got, len(want), want)
	}
}

// put writes to a file, which it creates if necessary, and closes it.
func (c client) put(name string, off int64, data []byte) {
	c.t.Helper()
	f := c.open(name, unix.O_WRONLY|unix.O_CREAT)
	f.write(off, data)
	f.close()
}

// sees expects a file's size, owner and contents.
func (c client) sees(name string, want []byte) {
	c.t.Helper()
	if st := c.must(sys.Call{Verb: sys.Stat, Path: name}).Stat; st.Size != int64(len(want)) || st.Uid != userID {
		c.t.Fatalf("%s: %s has size %d and owner %d, want %d and %d", c.name, name, st.Size, st.Uid, len(want), userID)
	}
	f := c.open(name, unix.O_RDONLY)
	f.holds(want)
	f.close()
}

func (c client) lists(want ...string) {
	c.t.Helper()
	if got := c.must(sys.Call{Verb: sys.List}).Names; !slices.Equal(got, want) {
		c.t.Fatalf("%s: the directory lists %q, want %q", c.name, got, want)
	}
}

// fcntl is a command on a range of the file. Length 0 reaches to its end.
func (f *file) fcntl(command int, kind int16, start, length int64) sys.Call {
	return sys.Call{Verb: sys.Fcntl, FD: f.fd, N: command, Lock: unix.Flock_t{Type: kind, Start: start, Len: length}}
}

func (f *file) lock(kind int16, start, length int64) {
	f.t.Helper()
	f.must(f.fcntl(unix.F_SETLK, kind, start, length))
}

func (f *file) cannotLock(kind int16, start, length int64) {
	f.t.Helper()
	f.fails(f.fcntl(unix.F_SETLK, kind, start, length), unix.EAGAIN, unix.EACCES)
}

func (f *file) flock(how int) sys.Call {
	return sys.Call{Verb: sys.Flock, FD: f.fd, N: how | unix.LOCK_NB}
}
