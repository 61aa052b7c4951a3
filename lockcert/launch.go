package lockcert

import (
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"time"
)

// Defaults of a Config.
const (
	DefaultLaunch       = "ssh -T -- {host}"
	DefaultRemoteBinary = "capstan"
	defaultHostTimeout  = time.Minute
)

const (
	// maxUnsent bounds the orders that wait for a connection. Each worker has a few at most.
	maxUnsent = 1024
	// stopTime is how long a launch command has between SIGTERM and SIGKILL.
	stopTime = 5 * time.Second
)

// launcher is a running launch command, with an agent at its other end.
type launcher struct {
	h      *host
	cmd    *exec.Cmd
	stop   context.CancelFunc
	in     io.WriteCloser
	said   lastBytes // all its output that is not the agent's
	orders chan order

	greeted chan struct{}
	exited  chan struct{}
	exit    error // set before exited is closed
}

// launch starts a remote agent. The command stays in the terminal's process group, so that ssh can
// ask for a password. Ctrl-C may thus end it, and the agent then cleans up by itself.
func (h *host) launch(command, program string) error {
	if !plainProgram.MatchString(program) {
		return fmt.Errorf("remote binary %q: its path may have only letters, digits and . / _ + -", program)
	}
	l := &launcher{h: h, orders: make(chan order, maxUnsent), greeted: make(chan struct{}), exited: make(chan struct{})}
	var running context.Context
	running, l.stop = context.WithCancel(context.Background())
	l.cmd = exec.CommandContext(running, "sh", "-c", launchScript(command, h.host), "launch", program, Verb, agentArg)
	l.cmd.Cancel = func() error { return l.cmd.Process.Signal(syscall.SIGTERM) }
	out, outWriter := io.Pipe()
	l.cmd.Stdout, l.cmd.Stderr, l.cmd.WaitDelay = outWriter, &l.said, stopTime
	var err error
	if l.in, err = l.cmd.StdinPipe(); err == nil {
		err = l.cmd.Start()
	}
	if err != nil {
		l.stop()
		return fmt.Errorf("%s: %w", h.name, err)
	}
	go func() {
		if l.exit = l.cmd.Wait(); errors.Is(l.exit, exec.ErrWaitDelay) { // ssh's ControlPersist keeps the pipes
			l.exit = nil
		}
		close(l.exited)
		outWriter.CloseWithError(io.EOF)
	}()
	go l.read(out, program)
	h.send, h.close = l.send, l.close
	select {
	case <-l.greeted:
		go l.write()
		return nil
	case <-h.life.Done():
		err = context.Cause(h.life)
	case <-time.After(h.timeout):
		err = h.lose("%s has not started after %v%s", program, h.timeout, &l.said)
	}
	l.stop()
	<-l.exited
	return err
}

func (l *launcher) read(out io.Reader, program string) {
	defer io.Copy(io.Discard, out) //nolint:errcheck // the command must not block on its output
	dec := gob.NewDecoder(newLineReader(out, fromAgent, &l.said))
	var hello greeting
	if err := dec.Decode(&hello); err != nil {
		_ = l.h.lose("could not start %s there, which must be of this version: %s", program, l.explain(err))
		return
	}
	if hello.Protocol != protocolVersion {
		_ = l.h.lose("%s there is of another version: it speaks lockcert protocol %d, not %d", program, hello.Protocol, protocolVersion)
		return
	}
	close(l.greeted)
	for {
		var ans answer
		if err := dec.Decode(&ans); err != nil {
			_ = l.h.lose("the connection was lost: %s", l.explain(err))
			return
		}
		l.h.receive(ans)
	}
}

// explain says why the agent's output has ended.
func (l *launcher) explain(err error) string {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		<-l.exited
		return fmt.Sprintf("the launch command ended with %v%s", l.cmd.ProcessState, &l.said)
	}
	return fmt.Sprintf("%v%s", err, &l.said)
}

func (l *launcher) send(o order) {
	select {
	case l.orders <- o:
	default:
		_ = l.h.lose("%d orders are unsent", maxUnsent)
	}
}

func (l *launcher) write() {
	enc := gob.NewEncoder(lineWriter{l.in, toAgent})
	alive := order{Action: keepAlive, Delay: 2 * l.h.timeout}
	defer l.in.Close()                                          //nolint:errcheck // it is closed already if the command has ended
	for o := alive; enc.Encode(o) == nil && o.Action != quit; { // read reports a broken connection
		select {
		case o = <-l.orders:
		case <-time.After(l.h.timeout / 4):
			o = alive
		case <-l.exited:
			return
		}
	}
}

// close ends the agent and waits for it to clean up, though not for long if it is lost.
func (l *launcher) close() error {
	limit := l.h.timeout
	if l.h.life.Err() != nil {
		limit = min(limit, stopTime)
	}
	l.send(order{Action: quit})
	select {
	case <-l.exited:
	case <-time.After(limit):
	}
	l.stop()
	<-l.exited
	if l.exit != nil {
		return fmt.Errorf("%s: %w%s", l.h.name, l.exit, &l.said)
	}
	return nil
}

// lastBytes keeps the end of what is written to it.
type lastBytes struct {
	mu   sync.Mutex
	text []byte
}

const keptBytes = 500

func (b *lastBytes) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.text = append(b.text, p...)
	b.text = b.text[max(0, len(b.text)-keptBytes):]
	return len(p), nil
}

// String is a clause to end an error message with.
func (b *lastBytes) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	if text := strings.TrimSpace(string(b.text)); text != "" {
		return fmt.Sprintf("; it said %q", text)
	}
	return ""
}
