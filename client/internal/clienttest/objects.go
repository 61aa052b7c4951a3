package clienttest

import (
	"sync"
	"syscall"
	"testing/synctest"

	"github.com/capstan-fs/capstan/client/internal/objio"
	"github.com/capstan-fs/capstan/sim/objects"
	"github.com/capstan-fs/capstan/wire"
)

// Objects is an object store in memory whose operations can be delayed or failed. It cannot list.
type Objects struct {
	Errno     syscall.Errno // fails every operation
	Submitted int

	mu    sync.Mutex
	store objects.Store
	gate  chan struct{}
}

// Hold delays the operations that follow until release.
func (s *Objects) Hold() (release func()) {
	s.gate = make(chan struct{})
	return func() {
		close(s.gate)
		synctest.Wait()
	}
}

// Of returns the content of one of a file's objects.
func (s *Objects) Of(ino wire.Ino, index uint64) string {
	o := s.store[wire.DataObject(0, ino, index)]
	if o == nil {
		return ""
	}
	return string(o.Data)
}

// Put sets it.
func (s *Objects) Put(ino wire.Ino, index uint64, data string) {
	s.all()[wire.DataObject(0, ino, index)] = &objects.Object{Data: []byte(data)}
}

func (s *Objects) all() objects.Store {
	if s.store == nil {
		s.store = objects.Store{}
	}
	return s.store
}

func (s *Objects) Close()                                             {}
func (s *Objects) Waiting(func(wire.ObjectID) bool) (wire.PGID, bool) { return wire.PGID{}, false }

func (s *Objects) Submit(obj wire.ObjectID, ops []wire.ObjOp, _ wire.Epoch, done objio.Done) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.Submitted++
	go func(gate chan struct{}) {
		if gate != nil {
			<-gate
		}
		done(s.run(obj, ops))
	}(s.gate)
}

func (s *Objects) run(obj wire.ObjectID, ops []wire.ObjOp) (uint32, []wire.ObjResult, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.Errno != 0:
		return uint32(s.Errno), make([]wire.ObjResult, len(ops)), nil
	case ops[0].Kind == wire.ObjList:
		return uint32(syscall.EOPNOTSUPP), make([]wire.ObjResult, len(ops)), nil
	}
	return s.all().Apply(obj, ops)
}
