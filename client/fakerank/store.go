package fakerank

import (
	"slices"
	"sync"
	"syscall"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/base/must"
	"github.com/capstan-fs/capstan/sim/objects"
	"github.com/capstan-fs/capstan/wire"
)

// Store is an object store in memory.
type Store struct {
	mu   sync.Mutex
	objs objects.Store
	gate chan struct{} // closed: open
	Ops  int

	parked int // operations that wait for the gate
}

// NewStore makes an empty one.
func NewStore() *Store {
	g := make(chan struct{})
	close(g)
	return &Store{objs: objects.Store{}, gate: g}
}

// Hold parks all operations that come from now on until the returned function is called.
func (s *Store) Hold() (release func()) {
	g := make(chan struct{})
	s.mu.Lock()
	s.gate = g
	s.mu.Unlock()
	var once sync.Once
	return func() { once.Do(func() { close(g) }) }
}

// Parked is how many operations Hold keeps.
func (s *Store) Parked() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.parked
}

// Close implements client.Objects.
func (s *Store) Close() {}

// Waiting implements client.Objects: it has no PGs.
func (s *Store) Waiting(func(wire.ObjectID) bool) (wire.PGID, bool) { return wire.PGID{}, false }

// Submit implements client.Objects.
func (s *Store) Submit(id wire.ObjectID, ops []wire.ObjOp, _ wire.Epoch, done client.ObjDone) {
	s.mu.Lock()
	g := s.gate
	s.Ops++
	s.parked++
	s.mu.Unlock()
	go func() {
		<-g
		s.mu.Lock()
		s.parked--
		s.mu.Unlock()
		errno, res := s.apply(id, ops)
		done(errno, res, nil)
	}()
}

// supported are the operations that the store accepts. Without ObjList, the client asks for each object.
var supported = []wire.ObjOpKind{wire.ObjRead, wire.ObjStat, wire.ObjExtents, wire.ObjWrite, wire.ObjZero, wire.ObjRemove}

func (s *Store) apply(id wire.ObjectID, ops []wire.ObjOp) (uint32, []wire.ObjResult) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if slices.ContainsFunc(ops, func(op wire.ObjOp) bool { return !slices.Contains(supported, op.Kind) }) {
		return uint32(syscall.EOPNOTSUPP), make([]wire.ObjResult, len(ops))
	}
	return s.applyLocked(id, ops...)
}

func (s *Store) applyLocked(id wire.ObjectID, ops ...wire.ObjOp) (uint32, []wire.ObjResult) {
	errno, res, err := s.objs.Apply(id, ops)
	must.NoErr(err, "fakerank: apply to %v", id)
	return errno, res
}

// cut truncates a file's objects to size.
func (s *Store) cut(pool uint32, ino wire.Ino, size, osize, old uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := size / osize; i*osize < old+osize && i < size/osize+4096; i++ {
		id := wire.DataObject(pool, ino, i)
		o := s.objs[id]
		if o == nil {
			continue
		}
		keep := uint64(0)
		if i*osize < size {
			keep = size - i*osize
		}
		if keep == 0 {
			delete(s.objs, id)
			continue
		}
		s.applyLocked(id, wire.ObjOp{Kind: wire.ObjTruncate, Off: keep})
	}
}
