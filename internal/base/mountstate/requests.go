package mountstate

import (
	"encoding/binary"
	"errors"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	slotBytes     = 1<<20 + residentBytes // only the pages that a request touches take memory
	residentBytes = 64 << 10              // of a slot are never freed
	slotsPerChunk = 16
)

// Slot is the buffer of one request. The kernel copies the request straight into it, so there is
// no moment at which only the process knows of a request.
type Slot struct {
	*SlotHeader
	memory []byte
	large  bool // pages beyond residentBytes are in memory
}

// Buffer is where a request is to be read to.
func (s *Slot) Buffer() []byte { return s.memory[unsafe.Sizeof(SlotHeader{}):] }

// Request returns the request, which begins with its length. It is empty in a free slot.
func (s *Slot) Request() []byte { return s.Buffer()[:binary.NativeEndian.Uint32(s.Buffer())] }

// Reset forgets the request.
func (s *Slot) Reset() {
	s.large = s.large || len(s.Request()) > residentBytes
	binary.NativeEndian.PutUint32(s.Buffer(), 0)
	*s.SlotHeader = SlotHeader{}
}

// Shrink frees the memory that earlier requests left behind a small or absent one.
func (s *Slot) Shrink() error {
	if !s.large || len(s.Request()) > residentBytes/2 {
		return nil
	}
	s.large = false
	return unix.Madvise(s.memory[residentBytes:], unix.MADV_REMOVE)
}

// Requests has as many slots as requests were ever in flight at once. The zero value is ready for
// a mount that keeps no state.
type Requests struct {
	mu        sync.Mutex
	region    region
	free      []*Slot
	idle      int // free[:idle] were not used since the last Trim
	inherited []*Slot
}

func (t *Requests) grow() (slots []*Slot) {
	for b := t.region.grow(slotsPerChunk * slotBytes); len(b) > 0; b = b[slotBytes:] {
		slots = append(slots, &Slot{SlotHeader: (*SlotHeader)(unsafe.Pointer(&b[0])), memory: b[:slotBytes]})
	}
	return slots
}

func (t *Requests) load(r region) {
	for t.region = r; t.region.unmapped(); {
		for _, s := range t.grow() {
			s.large = true
			if len(s.Request()) > 0 {
				t.inherited = append(t.inherited, s)
			} else {
				t.Put(s)
			}
		}
	}
}

// Inherited lists the slots that the predecessor left in use.
func (t *Requests) Inherited() []*Slot { return t.inherited }

// Get returns an empty slot.
func (t *Requests) Get() *Slot {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.free) == 0 {
		t.free = t.grow()
	}
	last := len(t.free) - 1
	s := t.free[last]
	t.free, t.idle = t.free[:last], min(t.idle, last)
	return s
}

// Put frees a slot.
func (t *Requests) Put(s *Slot) {
	s.Reset()
	t.mu.Lock()
	t.free = append(t.free, s)
	t.mu.Unlock()
}

// Trim shrinks the slots that were free since the last call.
func (t *Requests) Trim() (err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, s := range t.free[:t.idle] {
		err = errors.Join(err, s.Shrink())
	}
	t.idle = len(t.free)
	return err
}

// Close frees all slots, of which none may be in use.
func (t *Requests) Close() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.free, t.idle = nil, 0
	return t.region.release()
}
