package lockcert

import (
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// The model's workers find these in their environment.
const (
	cableVariable = "LOCKCERT_TEST_CABLE" // a file that exists while the second mount is cut off
	flawVariable  = "LOCKCERT_TEST_FLAW"
)

// A flaw is one way in which the model mishandles an outage.
type flaw string

const (
	flawless        flaw = "none"
	grantsWhileAway flaw = "grants-while-away"
	grantsOnReturn  flaw = "grants-on-return"
	truncatesOn     flaw = "truncates"
	reportsOnce     flaw = "reports-once"
	flushesLate     flaw = "flushes-late"
	unlinksOn       flaw = "unlinks"
	keepsLocks      flaw = "keeps-locks"
	staysFenced     flaw = "stays-fenced"
	neverReturns    flaw = "never-returns"
)

func init() {
	if os.Getenv(cableVariable) != "" {
		Faults = append(Faults, Fault{Name: "outage-model", make: newOutageModel})
	}
}

// outageModel makes a local directory act like the mount of a host that can be cut off. At the cut a
// process loses its lock. Its changes wait for the return, and then fail until it closes that file.
type outageModel struct {
	Ops
	flaw flaw

	mu     sync.Mutex
	unlock map[int]func() error // by locked descriptor
	lost   bool
	wasCut bool
}

func newOutageModel(ops Ops, env *wrongEnv) Ops {
	if env.mount == 0 {
		return ops
	}
	m := &outageModel{Ops: ops, flaw: flaw(os.Getenv(flawVariable)), unlock: map[int]func() error{}}
	go func() {
		for range time.Tick(pace) {
			m.mu.Lock()
			m.isCut()
			m.mu.Unlock()
		}
	}()
	return m
}

// isCut also takes the lock away. The caller holds mu.
func (m *outageModel) isCut() bool {
	if unix.Access(os.Getenv(cableVariable), 0) != nil {
		return false
	}
	m.wasCut = true
	if len(m.unlock) > 0 && !m.lost && m.flaw != keepsLocks {
		m.lost = true
		for _, unlock := range m.unlock {
			orBroken(unlock())
		}
	}
	return true
}

// change makes a call once the host is connected. The flaw unfenced lets it pass a lost lock.
func (m *outageModel) change(unfenced flaw, call func() error) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	tick := time.Tick(pace)
	for m.isCut() {
		<-tick
	}
	switch {
	case m.flaw == neverReturns && unix.Access(os.Getenv(cableVariable)+".healed", 0) == nil:
		return unix.ENOTCONN
	case !m.lost, m.flaw == unfenced:
		return call()
	}
	m.lost = m.flaw != reportsOnce
	return unix.EIO
}

func (m *outageModel) lock(fd int, call, unlock func() error) error {
	m.mu.Lock()
	cut := m.isCut()
	granted := m.flaw == grantsWhileAway && cut || m.flaw == grantsOnReturn && m.wasCut && !cut
	m.mu.Unlock()
	if granted {
		return nil
	}
	return m.change("", func() error {
		m.unlock[fd] = unlock
		return call()
	})
}

func (m *outageModel) Flock(fd, how int) error {
	return m.lock(fd, func() error { return m.Ops.Flock(fd, how) }, func() error { return m.Ops.Flock(fd, unix.LOCK_UN) })
}

func (m *outageModel) Fcntl(fd, cmd int, lk *unix.Flock_t) error {
	return m.lock(fd, func() error { return m.Ops.Fcntl(fd, cmd, lk) },
		func() error { return m.Ops.Fcntl(fd, cmd, &unix.Flock_t{Type: unix.F_UNLCK}) })
}

func (m *outageModel) Close(fd int) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.lost && m.flaw == flushesLate && m.unlock[fd] != nil {
		_, err := m.Ops.Pwrite(fd, []byte("buffered"), 0)
		orBroken(err)
	}
	delete(m.unlock, fd)
	if len(m.unlock) == 0 {
		m.lost = m.lost && m.flaw == staysFenced
	}
	return m.Ops.Close(fd)
}

func (m *outageModel) Open(path string, flags int, mode uint32) (fd int, err error) {
	err = m.change("", func() error {
		fd, err = m.Ops.Open(path, flags, mode)
		return err
	})
	return fd, err
}

func (m *outageModel) Pwrite(fd int, b []byte, off int64) (n int, err error) {
	err = m.change("", func() error {
		n, err = m.Ops.Pwrite(fd, b, off)
		return err
	})
	return n, err
}

func (m *outageModel) Ftruncate(fd int, size int64) error {
	return m.change(truncatesOn, func() error { return m.Ops.Ftruncate(fd, size) })
}

func (m *outageModel) Rename(from, to string, flags uint) error {
	return m.change("", func() error { return m.Ops.Rename(from, to, flags) })
}

func (m *outageModel) Unlink(path string) error {
	return m.change(unlinksOn, func() error { return m.Ops.Unlink(path) })
}
