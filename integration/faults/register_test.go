package faults

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"path"
	"strings"
	"sync"
	"time"

	"github.com/anishathalye/porcupine"
	"golang.org/x/sys/unix"
)

// A store durably puts a value into a register's file.
type store func(c *client, file string, value uint64) error

// valueBytes keeps a register's data out of the inode.
const valueBytes = 64 << 10

func overwrite(c *client, file string, value uint64) error { return c.put(file, encode(value)) }

// replace renames a new file from another directory, which may be on another rank.
func replace(c *client, file string, value uint64) error {
	temporary := fmt.Sprint("dir1/new.", value)
	if err := c.put(temporary, encode(value)); err != nil {
		return err
	}
	if err := c.rename(temporary, file); err != nil {
		return err
	}
	return c.syncDir(path.Dir(file))
}

// register checks that the reads and writes of one file are linearizable. No value is written twice.
type register struct {
	path  string
	store store
	began time.Time

	quiet   sync.RWMutex // held for reading during an operation
	mu      sync.Mutex
	last    uint64
	history []porcupine.Operation
	checked int
}

type access struct {
	write bool
	value uint64
}

// unknown is the return time of a failed write, which may take effect at any time or never.
const unknown = math.MaxInt64

func newRegister(c *client, file string, s store) *register {
	must(c.t, c.put(file, make([]byte, valueBytes)))
	return &register{path: file, store: s, began: time.Now(), history: []porcupine.Operation{{Input: access{write: true}}}}
}

func (r *register) now() int64 { return int64(time.Since(r.began)) }

func (r *register) note(c *client, a access, call, ret int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.history = append(r.history, porcupine.Operation{Metadata: c.Name, Input: a, Call: call, Return: ret})
}

func (r *register) user(c *client) step {
	return func(rng *rand.Rand) error {
		r.quiet.RLock()
		defer r.quiet.RUnlock()
		if rng.IntN(3) == 0 {
			return r.write(c)
		}
		return r.read(c)
	}
}

func (r *register) write(c *client) error {
	r.mu.Lock()
	r.last++
	a := access{write: true, value: r.last}
	r.mu.Unlock()
	call := r.now()
	if err := r.store(c, r.path, a.value); err != nil {
		r.note(c, a, call, unknown)
		return err
	}
	r.note(c, a, call, r.now())
	return nil
}

func (r *register) read(c *client) error {
	call := r.now()
	data, err := c.get(r.path, 8)
	switch {
	case errors.Is(err, unix.ENOENT) || err == nil && len(data) != 8:
		return violated("%s has no value: %d bytes (%v)", r.path, len(data), err)
	case err == nil:
		r.note(c, access{value: binary.BigEndian.Uint64(data)}, call, r.now())
	}
	return err
}

var registerModel = porcupine.Model{
	Init: func() any { return uint64(0) },
	Step: func(state, input, _ any) (bool, any) {
		a := input.(access)
		return a.write || a.value == state, a.value
	},
}

// check judges the history. It ends with a read that overlaps nothing, whose value starts the next.
func (r *register) check(c *client) error {
	r.quiet.Lock()
	defer r.quiet.Unlock()
	if err := r.read(c); err != nil {
		return err
	}
	next := r.history[len(r.history)-1]
	next.Input = access{write: true, value: next.Input.(access).value}
	seen := map[uint64]bool{}
	for _, op := range r.history {
		if a := op.Input.(access); !a.write {
			seen[a.value] = true
		}
	}
	var effective, doubtful []porcupine.Operation
	for _, op := range r.history {
		if op.Return == unknown && !seen[op.Input.(access).value] {
			doubtful = append(doubtful, op)
		} else {
			effective = append(effective, op)
		}
	}
	if !porcupine.CheckOperations(registerModel, effective) {
		var text strings.Builder
		for _, op := range effective {
			fmt.Fprintf(&text, "%v to %v: %v %+v\n", time.Duration(op.Call), time.Duration(op.Return), op.Metadata, op.Input)
		}
		return violated("the history of %s since %s is not linearizable:\n%s", r.path, r.began.Format("15:04:05.000"), &text)
	}
	r.history, r.checked = append(doubtful, next), r.checked+len(effective)-1
	return nil
}
