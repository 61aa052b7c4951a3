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

	"github.com/capstan-fs/capstan/internal/printable"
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
	keys, restore, err := readKeys(ctx, s.In)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, restore()) }()
	resized := make(chan os.Signal, 1)
	signal.Notify(resized, unix.SIGWINCH)
	defer signal.Stop(resized)
	results := make(chan result)
	go follow(ctx, sampler, interval, results)
	for {
		if err := s.draw(); err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return nil
		case <-resized:
		case r := <-results:
			if s.sample, s.err = r.sample, r.err; errors.Is(r.err, ErrClientKey) {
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

// readKeys passes on single keys without echo, if in is a terminal.
func readKeys(ctx context.Context, in *os.File) (keys chan byte, restore func() error, err error) {
	fd := int(in.Fd())
	saved, err := unix.IoctlGetTermios(fd, unix.TCGETS)
	if err != nil {
		return nil, func() error { return nil }, nil
	}
	mode := *saved
	mode.Lflag &^= unix.ICANON | unix.ECHO
	mode.Cc[unix.VMIN], mode.Cc[unix.VTIME] = 1, 0
	if err := unix.IoctlSetTermios(fd, unix.TCSETS, &mode); err != nil {
		return nil, nil, fmt.Errorf("set the terminal's mode: %w", err)
	}
	keys = make(chan byte)
	go func() {
		for key := make([]byte, 1); ; {
			if _, err := in.Read(key); err != nil {
				return // signals still end the program
			}
			select {
			case keys <- key[0]:
			case <-ctx.Done():
				return
			}
		}
	}()
	return keys, func() error { return unix.IoctlSetTermios(fd, unix.TCSETS, saved) }, nil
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
