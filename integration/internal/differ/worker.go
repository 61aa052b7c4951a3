package differ

import (
	"encoding/gob"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime/debug"
	"syscall"

	"golang.org/x/sys/unix"
)

// workerEnv turns a program that imports this package into a worker. Its value is an Identity.
const workerEnv = "CAPSTAN_DIFFER_ACTOR"

func init() {
	if name := os.Getenv(workerEnv); name != "" {
		if err := serve(name); err != nil {
			fmt.Fprintf(os.Stderr, "differ: actor %s: %v\n", name, err)
			os.Exit(1)
		}
		os.Exit(0)
	}
}

// worker is the state of an actor's process.
type worker struct {
	dir     string
	fds     map[int]int
	mapping []byte
	spinner *spinner // stores to mapping in the background
}

// serve executes the steps on standard input until it ends.
func serve(name string) error {
	var id Identity
	if err := json.Unmarshal([]byte(name), &id); err != nil {
		return err
	}
	if err := errors.Join(syscall.Setgroups(id.Groups), syscall.Setgid(id.UID), syscall.Setuid(id.UID)); err != nil {
		return err
	}
	unix.Umask(0o002)
	debug.SetPanicOnFault(true)
	w := &worker{fds: map[int]int{}}
	in, out := gob.NewDecoder(os.Stdin), gob.NewEncoder(os.Stdout)
	for {
		var c call
		if err := in.Decode(&c.Step); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		c.worker = w
		if err := calls[c.Op](&c); err != nil && !errors.As(err, &c.Errno) {
			return fmt.Errorf("%v: %w", c.Step, err)
		}
		if err := out.Encode(c.Result); err != nil {
			return err
		}
	}
}

// reset releases all that the last program left open, and sets the directory of the next.
func (w *worker) reset(dir string) error {
	err := errors.Join(w.unmap(), unix.Chdir("/"))
	for index := range w.fds {
		err = errors.Join(err, w.close(index))
	}
	w.dir = dir
	return err
}

func (w *worker) close(index int) error {
	fd, open := w.fds[index]
	if !open {
		return nil
	}
	delete(w.fds, index)
	return unix.Close(fd)
}

func (w *worker) unmap() error {
	m := w.mapping
	w.mapping = nil
	if m == nil {
		return nil
	}
	return unix.Munmap(m)
}
