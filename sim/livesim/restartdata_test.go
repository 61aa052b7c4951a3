package livesim

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/wire"
)

// These tests are the rows of "Buffered data" in docs/internals/takeover.md.

func (r *restartable) expectNoLoss() {
	r.c.Helper()
	if losses := r.Losses().Losses; len(losses) > 0 {
		r.c.Errorf("the successor reports %+v", losses)
	}
	r.c.must(r.sync())
}

// modelFile is what a local file system would have of a file.
type modelFile struct {
	name  string
	data  []byte
	mtime *wire.Time // nil unless it was set after the last write
	open  *file      // nil while it is closed
}

// scribbler makes random changes to a few files, and remembers them.
type scribbler struct {
	*restartable
	rng   *rand.Rand
	files []*modelFile
}

func (s *scribbler) step() {
	i := s.rng.IntN(len(s.files))
	m := s.files[i]
	if m.open == nil {
		var err error
		m.open, err = s.open(m.name, os.O_WRONLY|os.O_CREATE)
		s.c.must(err)
		s.SaveFile(m.open.File, uint64(i+1))
		s.write(m)
	}
	switch s.rng.IntN(12) {
	case 0:
		s.c.must(m.open.fsync())
	case 1, 2:
		s.c.must(m.open.close())
		m.open = nil
	case 3:
		m.mtime = &wire.Time{Sec: s.rng.Int64N(1e8)}
		ino := s.describe(m.name).Ino
		s.c.must(s.call(func(k *client.Caller) error {
			_, err := s.Setattr(k, ino, client.SetAttr{Set: wire.SetMtime, Attr: wire.SetAttr{Mtime: *m.mtime}})
			return err
		}))
	default:
		s.write(m)
	}
}

// write appends, overwrites or leaves a hole.
func (s *scribbler) write(m *modelFile) {
	data := make([]byte, 1+s.rng.IntN(1<<(4+2*s.rng.IntN(6))))
	for i := range data {
		data[i] = byte(1 + s.rng.IntN(255))
	}
	off := len(m.data)
	if s.rng.IntN(2) == 0 {
		off = s.rng.IntN(len(m.data) + len(m.data)/16 + 1)
	}
	s.c.must(m.open.write(data, uint64(off)))
	m.data = append(m.data, make([]byte, max(0, off+len(data)-len(m.data)))...)
	copy(m.data[off:], data)
	m.mtime = nil
}

func (s *scribbler) expectAll(reader *user) {
	s.c.Helper()
	for _, m := range s.files {
		reader.expect(m.name, m.data)
	}
}

// restart crashes the process, and with twice also its successor, before or after that has begun to serve.
func (s *scribbler) restart(twice bool) {
	s.crash()
	finish := s.resume()
	if twice {
		if s.rng.IntN(2) == 0 {
			finish()
		}
		s.crash()
		finish = s.resume()
	}
	finish()
	for i, m := range s.files {
		if m.open != nil {
			m.open = &file{File: s.handles[uint64(i+1)], u: s.user}
		}
	}
}

// The data is anywhere between the buffer and the OSDs, and another host may be waiting for it.
func TestWritesSurviveACrashAtAnyMoment(t *testing.T) {
	forSeeds(t, 24, func(c *cluster, seed uint64) {
		s, peer := &scribbler{restartable: c.mountRestartable(), rng: rand.New(rand.NewPCG(seed, 0))}, c.mount()
		s.SetAsync(seed%4 != 0)
		c.must(s.mkdir("d"))
		for i := range 6 {
			s.files = append(s.files, &modelFile{name: fmt.Sprint("d/", i)})
		}
		for round := range 3 {
			c.net.setDelay(s.host, c.activeMDS(), upTo(s.rng, 3*time.Millisecond))
			for range 1 + s.rng.IntN(40) {
				time.Sleep(upTo(s.rng, time.Millisecond<<(3*round)))
				s.step()
			}
			seen := make(chan struct{})
			go func() {
				defer close(seen)
				if seed%2 == 0 {
					s.expectAll(peer)
				}
			}()
			time.Sleep(upTo(s.rng, 6*time.Millisecond))
			s.restart(seed%3 == 0)
			<-seen
			s.expectAll(s.user)
		}
		s.expectNoLoss()
		c.restartTogether(c.activeMDS())
		s.expectAll(peer)
		for _, m := range s.files {
			if m.mtime != nil && peer.describe(m.name).Mtime != *m.mtime {
				c.Errorf("%s has the mtime %v, want %v", m.name, peer.describe(m.name).Mtime, *m.mtime)
			}
		}
	})
}

// Neither writer has Fb.
func TestLazyWritesToASharedFileSurviveACrash(t *testing.T) {
	simulate(t, func(c *cluster) {
		r, peer := c.mountRestartable(), c.mount()
		r.ForceLazyIO(true)
		theirs, err := peer.open("f", os.O_WRONLY|os.O_CREATE)
		c.must(errors.Join(err, theirs.write([]byte("theirs"), 0)))
		ours, err := r.open("f", os.O_WRONLY)
		c.must(errors.Join(err, ours.write([]byte("old"), 6), theirs.write([]byte("Theirs"), 0)))
		time.Sleep(100 * time.Millisecond)
		c.must(ours.write([]byte("ours"), 6))
		if r.state.BufferedBytes() == 0 {
			c.Fatal("the write was not buffered")
		}
		r.crash()
		c.must(theirs.write([]byte("THEIRS"), 0))
		finish := r.resume()
		for osd := range 3 {
			c.net.setDelay(r.host, fmt.Sprint("osd.", osd), 50*time.Millisecond)
		}
		finish()
		c.must(r.call(r.BeforeUnlock))
		if r.state.BufferedBytes() != 0 {
			c.Error("an unlock does not wait for the inherited writes")
		}
		r.expectNoLoss()
		peer.expect("f", []byte("THEIRSours"))
	})
}

// Another host has written the file since the eviction, so the copy is outdated.
func TestBufferIsNotWrittenAfterACrashAndAnEviction(t *testing.T) {
	simulate(t, func(c *cluster) {
		r, peer := c.mountRestartable(), c.mount()
		c.must(errors.Join(r.writeFile("f", large("synced")), r.sync(), r.writeFile("f", large("theirs"))))
		r.crash()
		c.must(errors.Join(peer.writeFile("f", large("newest")), peer.sync()))
		r.resume()()
		if err := r.sync(); !errors.Is(err, client.ErrUnaccepted) {
			c.Errorf("the sync returns %v", err)
		}
		if left := r.state.BufferedBytes(); left != 0 {
			c.Errorf("%d bytes stay in the state", left)
		}
		peer.expect("f", large("newest"))
	})
}

// The rank has kept the caps for a successor that then cannot use them. Only the objects show the synced size.
func TestSyncedSizeIsRecoveredIfTheSuccessorOnlyEndsTheSession(t *testing.T) {
	simulate(t, func(c *cluster) {
		r, peer := c.mountRestartable(), c.mount()
		stored := bytes.Repeat(large("stored"), 3)
		f, err := r.open("f", os.O_WRONLY|os.O_CREATE)
		c.must(errors.Join(err, r.sync()))
		c.net.setSevered(r.host, []string{c.activeMDS()}, true)
		c.must(f.write(stored, 0))
		time.Sleep(900 * time.Millisecond)
		c.must(f.write(stored[:1], 0))
		r.crash()
		c.must(r.state.Messages.Clear()) // as if no flush had been due yet
		mons := c.dialMonitors("reporter")
		defer mons.Close()
		c.must(client.EndSessions(c.Context(), c.clientConfig("reporter", mons), r.state))
		peer.expect("f", stored)
	})
}

// A database that read the older data would write it back with its next change, over what its log has recovered.
func TestFileThatHasLostDataIsNotUpdatedInPlaceBeforeAnFsyncFails(t *testing.T) {
	simulate(t, func(c *cluster) {
		r := c.mountRestartable()
		c.must(errors.Join(r.writeFile("f", large("synced")), r.sync()))
		stream, err := r.open("f", os.O_WRONLY)
		c.must(errors.Join(err, stream.write(large("theirs"), 0)))
		r.SaveFile(stream.File, 1)
		r.crash()
		c.restartTogether(c.activeMDS())
		r.resume()()

		stream = &file{File: r.handles[1], u: r.user}
		if err := stream.write([]byte("more"), 1<<20); !errors.Is(err, client.ErrLost) {
			c.Errorf("a write that would leave a hole returns %v", err)
		}
		db, err := r.as(2).open("f", os.O_RDWR)
		c.must(err)
		if _, err := db.read(); !errors.Is(err, client.ErrLost) {
			c.Errorf("another program's read returns %v", err)
		}
		if err := db.write([]byte("page"), 0); !errors.Is(err, client.ErrLost) {
			c.Errorf("another program's write returns %v", err)
		}
		r.expect("f", large("synced"))
		if err := db.fsync(); !errors.Is(err, client.ErrLost) {
			c.Errorf("the fsync returns %v", err)
		}
		_, err = db.read()
		c.must(errors.Join(err, db.write([]byte("page"), 0), db.fsync()))
	})
}
