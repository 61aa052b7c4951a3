package store

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/internal/base/crashdisk"
	"github.com/capstan-fs/capstan/internal/testkit"
	"github.com/capstan-fs/capstan/wire"
)

// gated holds writes of the block file back until the gate opens.
type gated struct {
	crashdisk.FS
	gate chan struct{}
}

func (g gated) Open(name string) (crashdisk.File, error) {
	f, err := g.FS.Open(name)
	if name == blockName && err == nil {
		f = gatedFile{f, g.gate}
	}
	return f, err
}

type gatedFile struct {
	crashdisk.File
	gate chan struct{}
}

func (f gatedFile) WriteAt(p []byte, off int64) (int, error) {
	<-f.gate
	return f.File.WriteAt(p, off)
}

// A large write is read back, and built upon, before it has landed; nothing behind it in the
// log is durable before it is.
func TestALargeWriteInFlight(t *testing.T) {
	dir := t.TempDir()
	o := tight()
	mustOpen(t, dir, o).Close()
	gate := make(chan struct{})
	o.FS = gated{crashdisk.OS(dir), gate}
	s := mustOpen(t, dir, o)
	want := fill(64<<10, 'd')
	done := make(chan error, 3)
	submit := func(name string, n uint64, off uint64, data []byte) {
		s.Submit(put(name, n, off, data), func(err error) { done <- err })
	}
	submit("large", 1, 0, want)
	submit("large", 2, 4090, []byte("0123456789")) // over the seam of two blocks in flight
	submit("small", 3, 0, []byte("behind"))
	copy(want[4090:], "0123456789")
	check := func(s *Store, when string) {
		t.Helper()
		got := make([]byte, len(want))
		if n, err := s.Read(pgA, "large", 0, got); err != nil || n != len(want) || !bytes.Equal(got, want) {
			t.Fatalf("%s: %d bytes (%v), not what was submitted", when, n, err)
		}
		if n, err := s.Read(pgA, "large", 4097, got[:100]); err != nil || !bytes.Equal(got[:n], want[4097:4197]) {
			t.Fatalf("%s: a ragged part: %v", when, err)
		}
	}
	check(s, "in flight")
	whole := wire.ObjOp{Kind: wire.ObjWrite, Off: 8192 + 5, Data: []byte("x")}
	tx := put("large", 4, 0, nil)
	tx.Objs[0].Muts = []wire.ObjOp{whole}
	if s.Damaged(pgA, &tx.Objs[0]) {
		t.Error("a block in flight is taken for damaged")
	}
	s.mu.Lock()
	landed, durable := len(s.landed), s.w.Durable()
	s.mu.Unlock()
	if landed != 0 || durable != s.header.Expire.Pos || len(done) != 0 {
		t.Errorf("%d landed, durable to %d, %d told while the write hangs", landed, durable, len(done))
	}
	close(gate)
	for range 3 {
		if err := <-done; err != nil {
			t.Fatal(err)
		}
	}
	check(s, "landed")
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	o.FS = nil
	s = mustOpen(t, dir, o)
	defer s.Close()
	check(s, "opened again")
}

// slowSync holds syncs of the block file back until the gate opens, and counts them.
type slowSync struct {
	crashdisk.FS
	begun chan struct{}
	gate  chan struct{}
}

func (g slowSync) Open(name string) (crashdisk.File, error) {
	f, err := g.FS.Open(name)
	if name == blockName && err == nil {
		f = slowSyncFile{f, g}
	}
	return f, err
}

type slowSyncFile struct {
	crashdisk.File
	g slowSync
}

func (f slowSyncFile) Sync() error {
	f.g.begun <- struct{}{}
	<-f.g.gate
	return f.File.Sync()
}

// Behind large writes there is one commit at a time: while the block file is synced what comes gathers, and that one
// sync is enough for all that has landed before it.
func TestOneCommitAtATimeBehindLargeWrites(t *testing.T) {
	dir := t.TempDir()
	o := tight()
	mustOpen(t, dir, o).Close()
	g := slowSync{crashdisk.OS(dir), make(chan struct{}, 100), make(chan struct{})}
	o.FS = g
	go func() { g.gate <- struct{}{} }() // Open syncs once
	s := mustOpen(t, dir, o)
	<-g.begun
	done := make(chan error, 10)
	s.Submit(put("large", 1, 0, fill(64<<10, 'd')), func(err error) { done <- err })
	<-g.begun
	testkit.Await(t, "the first commit", func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.w.InFlight() == 1
	})
	for n := range 5 {
		s.Submit(put(fmt.Sprint("small", n), uint64(n+2), 0, []byte("behind")), func(err error) { done <- err })
		time.Sleep(5 * time.Millisecond) // the other committer's chance to do wrong
	}
	s.mu.Lock()
	flying := s.w.InFlight()
	s.mu.Unlock()
	if flying != 1 || len(g.begun) != 0 || len(done) != 0 {
		t.Errorf("%d commits under way and %d more syncs, %d told, while the first sync goes on", flying, len(g.begun), len(done))
	}
	close(g.gate)
	for range 6 {
		if err := <-done; err != nil {
			t.Fatal(err)
		}
	}
	if c := s.Counters(); c.Commits != 2 || len(g.begun) != 0 {
		t.Errorf("%d commits, %d more syncs of the block file for what gathered", c.Commits, len(g.begun))
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
}
