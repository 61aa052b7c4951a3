package top

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/base/printable"
)

// IsTerminal reports whether f is a terminal.
func IsTerminal(f *os.File) bool {
	_, err := unix.IoctlGetTermios(int(f.Fd()), unix.TCGETS)
	return err == nil
}

var sortKeys = map[byte]Order{'l': ByLoad, 'o': ByOps, 'b': ByBytes, 'w': ByWaits}

// Screen redraws a terminal with each sample.
type Screen struct {
	In, Out *os.File
	Query   Query

	sample *Sample
	err    error // of the latest attempt to get one
}

type result struct {
	sample *Sample
	err    error
}

// Run draws until ctx ends or the user quits. It outlasts failures of the cluster, and says so.
func (s *Screen) Run(ctx context.Context, sampler *Sampler, interval time.Duration) (err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, unix.SIGWINCH, unix.SIGCONT)
	defer signal.Stop(signals)
	board := openKeyboard(s.In)
	if err := board.grab(); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, board.restore()) }()
	keys := board.keys(ctx)
	results := make(chan result)
	go follow(ctx, sampler, interval, results)
	for {
		if err := s.draw(); err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return nil
		case <-signals: // a shell resets the terminal's mode while the program is stopped
			if err := board.grab(); err != nil {
				return err
			}
		case r := <-results:
			s.sample, s.err = r.sample, r.err
			if errors.Is(r.err, ErrClientKey) {
				return r.err
			}
		case key := <-keys:
			if key == 'q' {
				return nil
			}
			if order, ok := sortKeys[key]; ok {
				s.Query.Sort = order
			}
		}
	}
}

func follow(ctx context.Context, sampler *Sampler, interval time.Duration, results chan<- result) {
	for {
		sample, err := sampler.Next(ctx, interval)
		select {
		case results <- result{sample, err}:
		case <-ctx.Done():
			return
		}
		if err != nil && Sleep(ctx, time.Second) != nil {
			return
		}
	}
}

// Control sequences. Wrapping is off while a frame is drawn, since wide characters may overrun a line.
const (
	beginFrame = "\x1b[?7l\x1b[H"
	clearLine  = "\x1b[2K"
	endFrame   = "\x1b[J\x1b[?7h"
)

func (s *Screen) draw() error {
	width, height := 80, 24
	if size, err := unix.IoctlGetWinsize(int(s.Out.Fd()), unix.TIOCGWINSZ); err == nil && size.Row > 0 {
		width, height = int(size.Col), int(size.Row)
	}
	lines := s.lines(width, height-1)
	_, err := fmt.Fprint(s.Out, beginFrame+clearLine+strings.Join(lines, "\n"+clearLine)+"\n"+endFrame)
	return err
}

func (s *Screen) lines(width, height int) []string {
	lines := []string{"counting …"}
	switch q := s.Query; {
	case s.err != nil:
		lines = append([]string{"no figures; trying again:"}, strings.Split(printable.Message(s.err.Error(), nil), "\n")...)
	case s.sample != nil:
		const frameLines, tableLines = 3, 3 // besides notes and rows
		if q.Limit == 0 {
			q.Limit = max(1, (height-frameLines-len(s.sample.Notes))/len(q.Tables)-tableLines)
		}
		lines = q.Run(s.sample).Lines(width)
	}
	lines = append(lines, "", fmt.Sprintf("sorted by %s; keys: l load, o ops, b bytes, w waits, q quit", s.Query.Sort))
	return lines[:min(len(lines), max(1, height))]
}
