package msgr

import (
	"bytes"
	"errors"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/wire"
)

// heldFrames passes on the tid of each frame, and reads no more until that is taken.
type heldFrames chan uint64

func (heldFrames) Closed(*Conn, error) {}

func (h heldFrames) Frames(_ *Conn, batch []Frame) {
	for _, f := range batch {
		h <- f.Tid
	}
}

// sessionOverTCP returns both ends of a session. Both deliver to got.
func sessionOverTCP(t *testing.T) (dialled, accepted *Conn, got heldFrames) {
	return sessionWith(t, Options{})
}

func sessionWith(t *testing.T, opt Options) (dialled, accepted *Conn, got heldFrames) {
	l, err := TCP().Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	got = make(heldFrames)
	conns := make(chan *Conn, 1)
	server := Serve(l, Peer{}, func(c *Conn) Handler {
		conns <- c
		return got
	}, zerolog.Nop())
	t.Cleanup(server.Close)
	dialled, err = DialSession(t.Context(), TCP(), server.Addr(), Peer{}, got, opt)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(dialled.Close)
	return dialled, <-conns, got
}

// deafen drops every packet that arrives for a stream.
func deafen(t *testing.T, l *link) {
	raw, err := l.socket().SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	dropAll := &unix.SockFprog{Len: 1, Filter: &unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K}}
	var refused error
	err = raw.Control(func(fd uintptr) {
		refused = unix.SetsockoptSockFprog(int(fd), unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, dropAll)
	})
	if errors.Is(refused, unix.EPERM) {
		t.Skip("this kernel lets only root filter a TCP socket")
	}
	if err := errors.Join(err, refused); err != nil {
		t.Fatal(err)
	}
}

func TestAnIdleSessionReplacesEachDeadStream(t *testing.T) {
	t.Parallel()
	dialled, accepted, got := sessionOverTCP(t)
	for tid := range uint64(2) {
		dead := dialled.currentLink()
		deafen(t, dead)
		if err := accepted.SendNow(tid, &wire.MonSubscribe{}); err != nil {
			t.Fatal(err)
		}
		if arrived := <-got; arrived != tid || dialled.Stalled() {
			t.Errorf("frame %d arrived for %d; stalled: %v", arrived, tid, dialled.Stalled())
		}
		if !errors.Is(dead.cause, errDeadStream) {
			t.Fatalf("the stream lasted until TCP gave up (%v)", dead.cause)
		}
	}
}

func TestAPeerThatDoesNotReadKeepsItsStream(t *testing.T) {
	t.Parallel()
	dialled, _, got := sessionOverTCP(t)
	first := dialled.currentLink()
	const frames = 48 // more than the sockets hold
	for tid := range uint64(frames) {
		if err := dialled.SendNow(tid, &wire.MonSubscribe{}, bytes.Repeat([]byte{1}, 1<<20)); err != nil {
			t.Fatal(err)
		}
	}
	time.Sleep(4 * deadChecks * watchEvery)
	for range frames {
		<-got
	}
	if dialled.currentLink() != first {
		t.Error("a full receive window has cost the stream")
	}
}

func TestChecksOfAllStreamsCoincide(t *testing.T) {
	for now := time.Duration(0); now < 3*watchEvery; now += 7 * time.Millisecond {
		wait := untilCheck(now)
		if (now+wait)%watchEvery != 0 || (wait-watchEvery).Abs() > watchEvery/2 {
			t.Fatalf("at %v the next check is in %v", now, wait)
		}
	}
}

func TestOnlyACloseDeliversWhatTheKernelStillHolds(t *testing.T) {
	dialled, _, _ := sessionWith(t, Options{DiscardAtDeath: true})
	raw, err := dialled.currentLink().socket().SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	var socket int
	var dupErr error
	if err := errors.Join(raw.Control(func(fd uintptr) { socket, dupErr = unix.Dup(int(fd)) }), dupErr); err != nil {
		t.Fatal(err)
	}
	atDeath, firstErr := unix.GetsockoptLinger(socket, unix.SOL_SOCKET, unix.SO_LINGER)
	dialled.Close()
	atClose, secondErr := unix.GetsockoptLinger(socket, unix.SOL_SOCKET, unix.SO_LINGER)
	if err := errors.Join(firstErr, secondErr, unix.Close(socket)); err != nil {
		t.Fatal(err)
	}
	if *atDeath != (unix.Linger{Onoff: 1}) || atClose.Onoff != 0 {
		t.Errorf("SO_LINGER is %+v while the connection is open, and %+v at its close", atDeath, atClose)
	}
}
