package guard

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// Messages between guards and mount processes are packets that begin with one of these bytes.
// Different releases exchange all but the first three.
const (
	msgArm    = 'A' // to the own guard: a command, its descriptors, and perhaps a link to the successor
	msgWatch  = 'W' // the same without the standard error, and only for the reporter
	msgDisarm = 'N'

	msgOffer   = 'O' // old process to new: the FUSE descriptor and the state
	msgReady   = 'R' // new to old
	msgRefusal = 'E' // old to new, with the reason
	msgLeaving = 'L' // old to new
	msgDead    = 'G' // old guard to new process: the old process can do nothing any more
	msgDismiss = 'D' // new process to old guard

	maxMessage = 192 << 10
)

// restartsEnv marks a process that a guard has started, and counts the recent restarts.
const restartsEnv = "CAPSTAN_MOUNT_RESTARTS"

type message struct {
	kind byte
	text string
	fds  []int
}

func (m message) send(socket int) error {
	var rights []byte
	if len(m.fds) > 0 {
		rights = unix.UnixRights(m.fds...)
	}
	return unix.Sendmsg(socket, append([]byte{m.kind}, m.text...), rights, nil, unix.MSG_NOSIGNAL|unix.MSG_DONTWAIT)
}

// receive returns io.EOF when the peer is gone.
func receive(socket int) (m message, err error) {
	b, control := make([]byte, maxMessage), make([]byte, 128)
	n, controlLen := 0, 0
	// ECONNRESET: the peer left messages unread. Those that it sent follow.
	for err = unix.EINTR; err == unix.EINTR || err == unix.ECONNRESET; {
		n, controlLen, _, _, err = unix.Recvmsg(socket, b, control, unix.MSG_CMSG_CLOEXEC)
	}
	if err != nil || n == 0 {
		return m, cmp.Or(err, io.EOF)
	}
	m.kind, m.text = b[0], string(b[1:n])
	rights, err := unix.ParseSocketControlMessage(control[:controlLen])
	if len(rights) > 0 {
		m.fds, err = unix.ParseUnixRights(&rights[0])
	}
	return m, err
}

func expect(socket int, kind byte, fds int) (message, error) {
	m, err := receive(socket)
	switch {
	case errors.Is(err, io.EOF):
		err = fmt.Errorf("the other mount process has ended: %w", err)
	case errors.Is(err, unix.EAGAIN):
		err = errors.New("the other mount process does not answer")
	case err != nil:
	case m.kind == msgRefusal:
		err = errors.New(m.text)
	case m.kind != kind || len(m.fds) != fds:
		err = fmt.Errorf("unexpected message %q with %d descriptors", m.kind, len(m.fds))
	}
	if err != nil {
		m.close()
	}
	return m, err
}

func (m message) close() {
	for _, fd := range m.fds {
		_ = unix.Close(fd) // nothing was written through it
	}
}

// hungUp reports whether a socket's peer or a FUSE connection has ended.
func hungUp(fd int) bool {
	state := []unix.PollFd{{Fd: int32(fd)}}
	n, err := unix.Poll(state, 0)
	return err == nil && n > 0
}

// Successor tells a guard how to continue a mount: it starts its own program with Command, Env
// and the standard error of this process. If the mount does not go on, it starts Reporter.
type Successor struct {
	Command, Env  []string
	Reporter      []string
	Device, State int // descriptors
}

func (s Successor) message() message {
	words := slices.Concat([]string{strconv.Itoa(len(s.Command))}, s.Command, []string{strconv.Itoa(len(s.Reporter))}, s.Reporter, s.Env)
	return message{msgArm, strings.Join(words, "\x00"), []int{s.Device, s.State, unix.Stderr}}
}

var errNoGuard = errors.New("the mount has no guard")

// Arm makes the guard hold the mount and start a successor when this process dies.
func (g *Guard) Arm(s Successor) error { return g.order(s.message()) }

// Watch makes the guard hold the mount and start only the reporter when this process dies.
func (g *Guard) Watch(s Successor) error {
	m := s.message()
	m.kind, m.fds = msgWatch, m.fds[:2] // whoever reads our standard error must not wait for the guard
	return g.order(m)
}

// Disarm undoes Arm and Watch.
func (g *Guard) Disarm() error {
	if g == nil {
		return nil
	}
	return g.order(message{kind: msgDisarm})
}

func (g *Guard) order(m message) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(m.text) >= maxMessage {
		return fmt.Errorf("the command line and the environment exceed %d bytes", maxMessage)
	}
	g.standing = m
	return g.sendOrder()
}

// sendOrder is called with mu held, also for each new process of the guard.
func (g *Guard) sendOrder() error {
	if g.link < 0 || g.standing.kind == 0 {
		return nil
	}
	return g.standing.send(g.link)
}

// Offer sends the descriptors to a process that has called Request, and waits for its Claim.
func Offer(socket int, s Successor) error {
	if err := (message{kind: msgOffer, fds: []int{s.Device, s.State}}).send(socket); err != nil {
		return err
	}
	_, err := expect(socket, msgReady, 0)
	return err
}

// Refuse makes the Request or Claim at the other end of the socket fail.
func Refuse(socket int, reason error) error {
	if hungUp(socket) {
		return nil
	}
	return message{kind: msgRefusal, text: reason.Error()}.send(socket)
}

// ExitInFavourOf ends this process and leaves the mount to the one that waits in Claim. Should that
// die before Dismiss, the guard starts fallback. It returns only on failure.
func (g *Guard) ExitInFavourOf(socket int, fallback Successor) error {
	if g == nil {
		return errNoGuard
	}
	if hungUp(socket) {
		return errors.New("the new mount process has ended")
	}
	m := fallback.message()
	m.fds = append(m.fds, socket)
	if err := g.order(m); err != nil {
		return err
	}
	_ = message{kind: msgLeaving}.send(socket) // if it has died, the guard notices
	os.Exit(0)
	return nil
}

// Inheritance is a mount as its next process receives it.
type Inheritance struct {
	Device, State int // descriptors
	link          int // to the previous process, and then to its guard
	running       bool
}

// Inherited returns the mount for which a guard has started this process, or nil.
func Inherited() *Inheritance {
	if os.Getenv(restartsEnv) == "" {
		return nil
	}
	_ = os.WriteFile("/proc/self/comm", []byte(filepath.Base(os.Args[0])), 0) // else it is "exe" in ps
	for fd := 3; fd <= 5; fd++ {
		unix.CloseOnExec(fd)
	}
	return &Inheritance{Device: 3, State: 4, link: 5}
}

// Request receives a mount from the running process behind a socket, which goes on serving it.
func Request(socket int) (*Inheritance, error) {
	m, err := expect(socket, msgOffer, 2)
	if err != nil {
		return nil, err
	}
	return &Inheritance{Device: m.fds[0], State: m.fds[1], link: socket, running: true}, nil
}

// Running reports whether the previous process still serves the mount.
func (h *Inheritance) Running() bool { return h.running }

// Claim asks the previous process to end, and returns when it has.
func (h *Inheritance) Claim() error {
	if h.running {
		if err := (message{kind: msgReady}).send(h.link); err != nil {
			return err
		}
		if _, err := expect(h.link, msgLeaving, 0); err != nil {
			return err
		}
		h.running = false
	}
	if _, err := expect(h.link, msgDead, 0); !errors.Is(err, io.EOF) {
		return err
	}
	return nil // its guard is gone too
}

// Unmounted reports whether the connection has ended.
func (h *Inheritance) Unmounted() bool { return hungUp(h.Device) }

// Dismiss ends the previous guard, which would otherwise start another successor after this one.
func (h *Inheritance) Dismiss() {
	if h.link >= 0 {
		_ = message{kind: msgDismiss}.send(h.link) // it may be gone already
		_ = unix.Close(h.link)
		h.link = -1
	}
}
