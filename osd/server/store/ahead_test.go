package store

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/internal/base/crashdisk"
	"github.com/capstan-fs/capstan/internal/testkit"
	"github.com/capstan-fs/capstan/osd/server/store/storetest"
	"github.com/capstan-fs/capstan/wire"
)

const warmChunk = punchBlocks * BlockBytes

// warmBytes is what the store has ready, not counting what it writes at this moment.
func warmBytes(s *Store) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return int64(len(s.warm)) * warmChunk
}

// restUntil lets the store rest until ok.
func restUntil(t *testing.T, s *Store, what string, ok func() bool) {
	t.Helper()
	testkit.Await(t, what, func() error {
		if ok() {
			return nil
		}
		noError(t, s.Checkpoint())
		return fmt.Errorf("%d KiB are ready", warmBytes(s)>>10)
	})
}

// A store at rest makes a sixteenth of its disk ready and no more, which counts as free; large writes go there, and a
// host that is short of room has it back.
func TestSpaceIsMadeReadyAtRest(t *testing.T) {
	o := tight()
	o.Bytes = 64 << 20
	dir := t.TempDir()
	s := mustOpen(t, dir, o)
	defer s.Close()
	if err := storetest.Do(s, put("first", 1, 0, fill(1<<20, 'f'))); err != nil {
		t.Fatal(err)
	}
	if err := s.Checkpoint(); err != nil {
		t.Fatal(err)
	}
	_, used := s.Space()
	before, limit := onDisk(t, dir), o.Bytes/16
	full := func() bool {
		if _, now := s.Space(); now != used {
			t.Fatalf("%d bytes are used, then %d", used, now)
		}
		return s.punchless() || warmBytes(s) == limit
	}
	restUntil(t, s, "as much as is kept at rest", full)
	if s.punchless() {
		t.Skip("this file system makes no holes")
	}
	for range 5 {
		if err := s.Checkpoint(); err != nil {
			t.Fatal(err)
		}
	}
	ready := onDisk(t, dir)
	if ready < before+limit || ready > before+limit+warmChunk {
		t.Errorf("%d KiB on disk, %d KiB when %d are to be ready", before>>10, ready>>10, limit>>10)
	}
	for i := range uint64(3) {
		if err := storetest.Do(s, put(fmt.Sprint("next", i), i+2, 0, fill(1<<20, 'n'))); err != nil {
			t.Fatal(err)
		}
	}
	if now := onDisk(t, dir); now > ready+warmChunk {
		t.Errorf("%d KiB on disk, %d KiB after 3 MiB were written: they did not go to where it was ready", ready>>10, now>>10)
	}
	_, used = s.Space()
	restUntil(t, s, "as much again", full)

	s.host.free.Store(0)
	s.host.at.Store(time.Now().Add(time.Hour).UnixNano()) // until then nobody looks again
	restUntil(t, s, "given back", func() bool { return warmBytes(s) == 0 })
	for range 5 {
		if err := s.Checkpoint(); err != nil {
			t.Fatal(err)
		}
	}
	if left := onDisk(t, dir); left > before+3<<20+warmChunk {
		t.Errorf("%d KiB on disk for 4 MiB of objects, on a host without room", left>>10)
	}
	for name, want := range map[string]byte{"first": 'f', "next0": 'n', "next1": 'n', "next2": 'n'} {
		b := make([]byte, 1<<20)
		if _, err := s.Read(pgA, name, 0, b); err != nil || !bytes.Equal(b, fill(len(b), want)) {
			t.Errorf("%s: %v or other bytes", name, err)
		}
	}
	if err := s.verify(); err != nil {
		t.Error(err)
	}
}

func (s *Store) punchless() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.noPunch
}

// While zeros are on their way somebody fills the disk: nothing of his comes to lie there. What has room nowhere else
// waits until they are written.
func TestWhoWritesMeanwhileIsNotOverwritten(t *testing.T) {
	o := tight()
	began, leave := make(chan bool), make(chan bool)
	o.FS = refusing{Disk: crashdisk.New(1), asked: new(atomic.Int64), began: began, leave: leave}
	s := mustOpen(t, "sim", o)
	defer s.Close()
	written := sync.OnceFunc(func() { close(leave) })
	defer written()
	for range 3 { // the next one would wait for the zeros
		if err := s.Checkpoint(); err != nil {
			t.Fatal(err)
		}
	}
	late := make(chan error, 1)
	select {
	case <-began:
	case <-time.After(testkit.TimeLeft(t)):
		t.Fatal("no zeros are written")
	}
	const objects = 15 // the last one has no room beside the zeros
	for i := range objects {
		tx := put(fmt.Sprint("o", i), uint64(i+1), 0, fill(1<<20, byte('a'+i)))
		if i < objects-1 {
			if err := storetest.Do(s, tx); err != nil {
				t.Fatal(err)
			}
			continue
		}
		go func() { late <- storetest.Do(s, tx) }()
	}
	testkit.Await(t, "the last write waits or ends", func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.ckptWant || len(late) > 0
	})
	written()
	select {
	case err := <-late:
		if err != nil {
			t.Errorf("who had to wait for the zeros: %v", err)
		}
	case <-time.After(testkit.TimeLeft(t)):
		t.Fatal("the last write waits for ever")
	}
	if err := s.Checkpoint(); err != nil { // the zeros are written by then
		t.Fatal(err)
	}
	for i := range objects {
		b := make([]byte, 1<<20)
		if _, err := s.Read(pgA, fmt.Sprint("o", i), 0, b); err != nil || !bytes.Equal(b, fill(len(b), byte('a'+i))) {
			t.Errorf("o%d: %v or other bytes", i, err)
		}
	}
	if err := s.verify(); err != nil {
		t.Error(err)
	}
}

// Nor does a crash at any I/O make them lie where anything leads to.
func TestWhatIsMadeReadyOverwritesNothing(t *testing.T) {
	for n := 1; ; n++ { // the goroutines' turns differ from run to run, so n may end a little earlier or later
		whole, err := crashAhead(n)
		if err != nil {
			t.Fatalf("crash at I/O %d: %v", n, err)
		}
		if whole {
			t.Logf("%d crashes", n-1)
			return
		}
	}
}

func crashAhead(n int) (whole bool, err error) {
	disk := crashdisk.New(uint64(n))
	rng := rand.New(rand.NewPCG(1, 78))
	o := crashOptions(disk)
	o.Bytes = 16 << 20 // one piece is to be ready
	h := &history{pg: wire.PGID{Pool: 1}}
	h.gen = &storetest.Gen{Rng: rng, PG: h.pg, Big: 200_000, Names: 6}
	disk.CrashAt(n)
	if s, err := Open("sim", o); err == nil {
		var wg sync.WaitGroup
		for range 4 {
			for range 4 { // the last one leaves the store to its rest
				s.Checkpoint()
			}
			for range 4 {
				h.submit(s, &wg)
			}
			wg.Wait()
		}
		s.mu.Lock()
		made := s.aheadAt > 0
		s.mu.Unlock()
		if err := s.Close(); err == nil && !disk.Crashed() && !made {
			return false, errors.New("nothing was made ready")
		}
	} else if !errors.Is(err, crashdisk.ErrCrashed) {
		return false, err
	}
	whole = !disk.Crashed()
	disk.Recover()
	s, err := Open("sim", o)
	if err != nil {
		return false, fmt.Errorf("recovery: %w", err)
	}
	defer s.Close()
	for range 2 {
		if err := errors.Join(h.survived(s), s.verify()); err != nil {
			return false, err
		}
		for range 5 { // what is made ready now
			if err := s.Checkpoint(); err != nil {
				return false, err
			}
		}
	}
	return whole, nil
}

// refusing is a disk that does not take what is written ahead, or takes it when it is told to leave.
type refusing struct {
	*crashdisk.Disk
	err          error
	asked        *atomic.Int64
	began, leave chan bool
}

func (d refusing) Open(name string) (crashdisk.File, error) {
	f, err := d.Disk.Open(name)
	if name == blockName && err == nil {
		f = refusingFile{f, d}
	}
	return f, err
}

type refusingFile struct {
	crashdisk.File
	d refusing
}

func (f refusingFile) WriteAt(p []byte, off int64) (int, error) {
	if len(p) == aheadBlocks*BlockBytes && p[0] == 0 {
		if f.d.asked.Add(1) == 1 && f.d.began != nil {
			close(f.d.began)
			<-f.d.leave
		}
		if f.d.err != nil {
			return 0, f.d.err
		}
	}
	return f.File.WriteAt(p, off)
}

// A disk that refuses such bytes is left alone, a full one until later. Neither harms the store, and nobody waits for room.
func TestADiskThatRefusesWhatIsWrittenAhead(t *testing.T) {
	for refusal, again := range map[error]bool{syscall.EIO: false, syscall.ENOSPC: true} {
		o := tight()
		asked := new(atomic.Int64)
		o.FS = refusing{Disk: crashdisk.New(1), err: refusal, asked: asked}
		s := mustOpen(t, "sim", o)
		restUntil(t, s, "asked", func() bool { return asked.Load() > 0 })
		if again {
			restUntil(t, s, "asked again", func() bool { return asked.Load() > 1 })
		}
		for range 6 {
			if err := s.Checkpoint(); err != nil {
				t.Fatal(err)
			}
		}
		if n := asked.Load(); !again && n != 1 {
			t.Errorf("%v: asked %d times", refusal, n)
		}
		if err := storetest.Do(s, put("object", 1, 0, fill(100<<10, 'd'))); err != nil {
			t.Errorf("%v: then a write: %v", refusal, err)
		}
		if n := s.Counters().HostFull; n != 0 || warmBytes(s) != 0 {
			t.Errorf("%v: waited %d times, %d bytes are said to be ready", refusal, n, warmBytes(s))
		}
		if err := errors.Join(s.verify(), s.Close()); err != nil {
			t.Errorf("%v: %v", refusal, err)
		}
	}
}
