package clienttest

import (
	"bytes"
	"slices"
	"sync"
	"syscall"
	"testing/synctest"

	"github.com/capstan-fs/capstan/client/internal/extent"
	"github.com/capstan-fs/capstan/client/internal/objio"
	"github.com/capstan-fs/capstan/wire"
)

// Objects is an object store in memory. A block of zeros is a hole.
type Objects struct {
	Errno     syscall.Errno // fails every operation
	Submitted int

	mu   sync.Mutex
	data map[wire.ObjectID][]byte
	gate chan struct{}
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
	return string(s.data[wire.DataObject(0, ino, index)])
}

// Put sets it.
func (s *Objects) Put(ino wire.Ino, index uint64, data string) {
	s.set(wire.DataObject(0, ino, index), []byte(data))
}

func (s *Objects) set(obj wire.ObjectID, data []byte) {
	if s.data == nil {
		s.data = map[wire.ObjectID][]byte{}
	}
	s.data[obj] = data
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
		res := make([]wire.ObjResult, len(ops))
		s.mu.Lock()
		errno := s.Errno
		for i := 0; i < len(ops) && errno == 0; i++ {
			res[i], errno = s.run(obj, ops[i])
		}
		s.mu.Unlock()
		done(uint32(errno), res, nil)
	}(s.gate)
}

func (s *Objects) run(obj wire.ObjectID, op wire.ObjOp) (res wire.ObjResult, errno syscall.Errno) {
	data, exists := s.data[obj]
	size := uint64(len(data))
	part := data[min(op.Off, size):min(op.Off+op.Len, size)]
	switch {
	case op.Kind == wire.ObjWrite:
		data = append(data, make([]byte, max(size, op.Off+op.Len)-size)...)
		copy(data[op.Off:], op.Data)
		s.set(obj, data)
	case !exists:
		return res, syscall.ENOENT
	case op.Kind == wire.ObjRead:
		res.Data = bytes.Clone(part)
	case op.Kind == wire.ObjZero:
		clear(part)
	case op.Kind == wire.ObjRemove:
		delete(s.data, obj)
	case op.Kind == wire.ObjStat:
		res.Size, res.Allocated = size, uint64(len(blocks(data)))*extent.BlockBytes
	case op.Kind == wire.ObjExtents:
		res.Data = wire.PutExtents(blocks(data))
	default:
		return res, syscall.EOPNOTSUPP
	}
	return res, 0
}

func blocks(data []byte) (all []wire.Extent) {
	var off uint64
	for block := range slices.Chunk(data, extent.BlockBytes) {
		if len(bytes.Trim(block, "\x00")) > 0 {
			all = append(all, wire.Extent{Off: off, Len: uint64(len(block))})
		}
		off += extent.BlockBytes
	}
	return all
}
