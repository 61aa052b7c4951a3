package differ

import (
	"encoding/binary"
	"runtime/debug"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// spinner keeps a mapping busy. In each round it stores the round's number at the start of every
// page, first page to last. A file that shows one instant thus has at most two numbers, the higher
// one first.
type spinner struct {
	completed atomic.Int64
	stop      atomic.Bool
	ended     chan error
}

// spinPause is the rest between two rounds.
const spinPause = 2 * time.Millisecond

// Stamp stores a round's number in every page.
func Stamp(pages []byte, round int64) {
	for at := 0; at+8 <= len(pages); at += pageBytes {
		binary.NativeEndian.PutUint64(pages[at:], uint64(round))
	}
}

// Stamps returns the number in each page.
func Stamps(pages []byte) (rounds []int64) {
	for at := 0; at+8 <= len(pages); at += pageBytes {
		rounds = append(rounds, int64(binary.NativeEndian.Uint64(pages[at:])))
	}
	return rounds
}

// spin completes round 1, and goes on in the background.
func (c *call) spin() error {
	if err := c.touch(func(m []byte) { Stamp(m, 1) }); err != nil {
		return err
	}
	s := &spinner{ended: make(chan error, 1)}
	s.completed.Store(1)
	c.spinner = s
	go func() {
		debug.SetPanicOnFault(true)
		s.ended <- c.touch(s.run)
	}()
	return nil
}

func (s *spinner) run(mapping []byte) {
	for !s.stop.Load() {
		Stamp(mapping, s.completed.Load()+1)
		s.completed.Add(1)
		time.Sleep(spinPause)
	}
}

func (c *call) rounds() error {
	if c.spinner == nil {
		return unix.ESRCH
	}
	c.Count = c.spinner.completed.Load()
	return nil
}

// stopSpin waits for the end of the current round.
func (c *call) stopSpin() error {
	s := c.spinner
	if s == nil {
		return unix.ESRCH
	}
	c.spinner = nil
	s.stop.Store(true)
	err := <-s.ended
	c.Count = s.completed.Load()
	return err
}
