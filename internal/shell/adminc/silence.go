package adminc

import (
	"context"
	"errors"
	"os"
	"slices"
	"sync"
	"syscall"
)

// Silence records the daemons that have not answered during one look at a cluster. The zero value is
// ready, and nil records nothing.
type Silence struct {
	mu     sync.Mutex
	causes map[string]error
}

// Add records why a daemon has not answered.
func (s *Silence) Add(name string, cause error) {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.causes == nil {
		s.causes = map[string]error{}
	}
	s.causes[name] = cause
}

// Of returns why a daemon has not answered, or nil.
func (s *Silence) Of(name string) error {
	if s == nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.causes[name]
}

var noAnswer = []error{context.DeadlineExceeded, os.ErrDeadlineExceeded, syscall.ETIMEDOUT,
	syscall.ECONNREFUSED, syscall.EHOSTUNREACH, syscall.ENETUNREACH, syscall.EPERM, // from a local firewall
	syscall.EAGAIN} // from the full backlog of an admin socket

// Unanswered reports whether err means that a daemon hangs or cannot be reached. A daemon that refuses a
// key or a command has answered.
func Unanswered(err error) bool {
	return slices.ContainsFunc(noAnswer, func(cause error) bool { return errors.Is(err, cause) })
}
