package mountstate

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

func newState(t *testing.T) *State {
	t.Helper()
	s, err := New()
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func successorOf(t *testing.T, s *State) *State {
	t.Helper()
	next, err := Open(s.FD())
	if err != nil {
		t.Fatal(err)
	}
	next.Load()
	return next
}

func TestSuccessorSeesRecordsAndReusesFreeCells(t *testing.T) {
	const n = 20_000 // several chunks
	s := newState(t)
	for i := range uint64(n) {
		s.Files.Add(File{Handle: i})
	}
	for _, f := range s.Files.All() {
		if f.Handle%2 == 1 {
			s.Files.Remove(f)
		}
	}
	next, chunks := successorOf(t, s), s.Chunks
	for i := uint64(1); i < n; i += 2 {
		next.Files.Add(File{Handle: i})
	}
	seen, all := map[uint64]bool{}, next.Files.All()
	for _, f := range all {
		seen[f.Handle] = true
	}
	if len(all) != n || len(seen) != n || next.Chunks != chunks {
		t.Errorf("%d records, %d distinct, in %v chunks; want %d in %v", len(all), len(seen), next.Chunks, n, chunks)
	}
}

func TestTrimFreesOnlyFinishedRequests(t *testing.T) {
	const size = 1 << 20
	s := newState(t)
	var slots []*Slot
	for range 8 {
		slot := s.Requests.Get()
		copy(slot.Buffer(), strings.Repeat("x", size))
		binary.NativeEndian.PutUint32(slot.Buffer(), size)
		slots = append(slots, slot)
	}
	for _, slot := range slots[1:] {
		s.Requests.Put(slot)
	}
	var st unix.Stat_t
	if err := errors.Join(s.Requests.Trim(), s.Requests.Trim(), unix.Fstat(s.FD(), &st)); err != nil {
		t.Fatal(err)
	}
	if st.Blocks*512 > 2*size {
		t.Errorf("one request of %d bytes takes %d", size, st.Blocks*512)
	}
	if left := successorOf(t, s).Requests.Inherited(); len(left) != 1 || left[0].Request()[size-1] != 'x' {
		t.Errorf("the successor inherits %d requests, want the unfinished one whole", len(left))
	}
}

func TestOpenRefusesAnotherVersion(t *testing.T) {
	s := newState(t)
	s.Version = 99
	if _, err := Open(s.FD()); err == nil || !strings.Contains(err.Error(), "version 99") {
		t.Errorf("got %v, want an error that names the version", err)
	}
}

// Different binaries share these structs through memory.
func TestLayoutIsFrozen(t *testing.T) {
	layout := fmt.Sprintln(regionBytes, chunkBytes, slotBytes, slotsPerChunk)
	for _, record := range []any{Header{}, SlotHeader{}, Progress{}, Inode{}, File{}, Lock{}, LockOwner{}, Dir{}, Page{}} {
		for _, f := range reflect.VisibleFields(reflect.TypeOf(record)) {
			if f.Name != "OnlyData" && f.Name != "Opener" { // they fill what was padding
				layout += fmt.Sprintln(f.Name, f.Offset, f.Type.Size())
			}
		}
	}
	sizes := [...]uintptr{reflect.TypeFor[Inode]().Size(), reflect.TypeFor[File]().Size(), reflect.TypeFor[Holder]().Size()}
	if sizes != [...]uintptr{96, 296, 40} {
		t.Errorf("the records of inodes, files and holders have %d bytes: raise Version", sizes)
	}
	if size := reflect.TypeFor[Stop]().Size(); size != 40 {
		t.Errorf("the record of a stop has %d bytes: raise Version", size)
	}
	if size := reflect.TypeFor[Piece]().Size(); size != 264 {
		t.Errorf("a piece of a message has %d bytes: raise Version", size)
	}
	sizes = [...]uintptr{reflect.TypeFor[Loss]().Size(), reflect.TypeFor[Writer]().Size(), reflect.TypeFor[Unconfirmed]().Size()}
	if sizes != [...]uintptr{1096, 24, 312} {
		t.Errorf("the records of losses, writers and unconfirmed requests have %d bytes: raise Version", sizes)
	}
	if attrs, block := reflect.TypeFor[Unflushed]().Size(), reflect.TypeFor[Block]().Size(); attrs != 64 || block != 4624 {
		t.Errorf("the records of unflushed attributes and blocks have %d and %d bytes: raise Version", attrs, block)
	}
	digests := map[int]string{1: "b54bc68577dd2e1d"}
	if got := fmt.Sprintf("%.8x", sha256.Sum256([]byte(layout))); got != digests[Version] {
		t.Errorf("the layout has digest %s: raise Version, and convert the released ones in Load", got)
	}
}
