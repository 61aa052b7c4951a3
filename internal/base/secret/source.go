package secret

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

const (
	commandTimeout = 20 * time.Second // below the time that tools wait for a daemon
	maxSourceBytes = 16 << 10
	shownBytes     = 300 // of a failed command's messages
)

// Source says where the secrets come from: file:PATH or command:TEXT. The empty one names none.
type Source string

// Check looks only at the syntax. Its error does not repeat the text, which may be a misplaced secret.
func (s Source) Check() error {
	kind, rest, _ := strings.Cut(string(s), ":")
	if kind == "file" && filepath.IsAbs(rest) || kind == "command" && strings.TrimSpace(rest) != "" {
		return nil
	}
	return errors.New("the source of the secret must be file:/ABSOLUTE/PATH or command:COMMAND")
}

// File returns the path of a source that is a file.
func (s Source) File() (path string, isFile bool) { return strings.CutPrefix(string(s), "file:") }

// Name is for messages. It leaves out a command's text, which may contain credentials.
func (s Source) Name() string {
	if path, isFile := s.File(); isFile {
		return path
	}
	return "the secret's command"
}

// Read fetches the secrets.
func (s Source) Read(ctx context.Context) (List, error) {
	if err := s.Check(); err != nil {
		return List{}, err
	}
	text, err := s.fetch(ctx)
	if err != nil {
		return List{}, fmt.Errorf("cannot get the secret: %w", err)
	}
	if len(text) > maxSourceBytes {
		return List{}, fmt.Errorf("cannot use the secret from %s: it has more than %d KiB", s.Name(), maxSourceBytes>>10)
	}
	l, err := Parse(string(text))
	if err != nil {
		return List{}, fmt.Errorf("cannot use the secret from %s: %w (`capstan encryption new-secret` prints one)", s.Name(), err)
	}
	return l, nil
}

// Confirm reads the source again, and fails unless that gives the secret with which first seals.
func (s Source) Confirm(ctx context.Context, first List) error {
	second, err := s.Read(ctx)
	if err != nil {
		return fmt.Errorf("second reading: %w", err)
	}
	if second.secrets[0] != first.secrets[0] {
		return fmt.Errorf("a second reading of %s gave another first line: it must deliver the same secret each time", s.Name())
	}
	return nil
}

func (s Source) fetch(ctx context.Context) ([]byte, error) {
	path, isFile := s.File()
	if !isFile {
		return run(ctx, strings.TrimPrefix(string(s), "command:"))
	}
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0) // a FIFO must not hold the caller up
	if err != nil {
		return nil, err
	}
	if info, err := f.Stat(); err != nil || !info.Mode().IsRegular() {
		return nil, errors.Join(fmt.Errorf("%s is not a regular file", path), err, f.Close())
	}
	text, err := io.ReadAll(io.LimitReader(f, maxSourceBytes+1))
	return text, errors.Join(err, f.Close())
}

func run(ctx context.Context, command string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	output := &prefix{limit: maxSourceBytes + 1}
	messages := &prefix{limit: shownBytes}
	cmd := exec.CommandContext(ctx, "/bin/sh", "-c", command)
	cmd.Dir, cmd.Stdout, cmd.Stderr = "/", output, messages
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.WaitDelay = time.Second
	switch err := cmd.Run(); {
	case err == nil, errors.Is(err, exec.ErrWaitDelay): // an agent that it has started may keep the pipes
		return output.bytes, nil
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		return nil, fmt.Errorf("its command did not end within %v", commandTimeout)
	default:
		return nil, fmt.Errorf("its command failed with %w, and said %q", err, strings.TrimSpace(string(messages.bytes)))
	}
}

// prefix keeps the beginning of what is written to it.
type prefix struct {
	bytes []byte
	limit int
}

func (p *prefix) Write(b []byte) (int, error) {
	p.bytes = append(p.bytes, b[:min(len(b), p.limit-len(p.bytes))]...)
	return len(b), nil
}
