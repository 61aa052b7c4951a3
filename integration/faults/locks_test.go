package faults

import (
	"encoding/binary"
	"math/rand/v2"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/internal/sys"
)

func flock(f file) error { return f.do(sys.Flock, unix.LOCK_EX) }

func fcntlLock(f file) error {
	return f.a.do(sys.Call{Verb: sys.Fcntl, Path: f.path, FD: f.fd, N: unix.F_OFD_SETLKW, Lock: unix.Flock_t{Type: unix.F_WRLCK}})
}

func encode(n uint64) []byte { return binary.BigEndian.AppendUint64(nil, n) }

// lockedCounter checks that a file lock excludes: no increment that was made under it is lost.
// An evicted client loses its lock unawares, so only sections that sync their write count.
type lockedCounter struct {
	path string
	lock func(file) error

	mu       sync.Mutex
	written  map[uint64]bool
	highest  uint64
	sections int
}

func newLockedCounter(c *client, path string, lock func(file) error) *lockedCounter {
	must(c.t, c.put(path, encode(0)))
	return &lockedCounter{path: path, lock: lock, written: map[uint64]bool{}}
}

func (n *lockedCounter) incrementer(c *client) step {
	return func(*rand.Rand) error { return c.with(n.path, unix.O_RDWR, n.increment) }
}

func (n *lockedCounter) increment(f file) error {
	if err := n.lock(f); err != nil {
		return err
	}
	n.mu.Lock()
	floor := n.highest
	n.mu.Unlock()
	data, err := f.readAt(0, 8)
	if err != nil {
		return err
	}
	if len(data) != 8 {
		return violated("%s has %d of its 8 bytes", n.path, len(data))
	}
	next := binary.BigEndian.Uint64(data) + 1
	time.Sleep(50 * time.Millisecond) // most faults should meet a holder and a waiter
	if err := f.writeSynced(0, encode(next)); err != nil {
		return err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	switch {
	case n.written[next]:
		return violated("two holders of the lock on %s read %d", n.path, next-1)
	case next <= floor:
		return violated("%s went back from %d to %d", n.path, floor, next-1)
	}
	n.written[next], n.highest, n.sections = true, max(n.highest, next), n.sections+1
	return nil
}
