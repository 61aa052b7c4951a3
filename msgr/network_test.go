package msgr

import (
	"errors"
	"io"
	"net"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func closeAtEnd(t *testing.T, c io.Closer) {
	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	})
}

// Either end may have data to retransmit when the network returns.
func TestBothEndsOfAStreamCapTheirBackoff(t *testing.T) {
	l, err := TCP().Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	closeAtEnd(t, l)
	dialled, err := TCP().Dial(t.Context(), l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	closeAtEnd(t, dialled)
	accepted, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	closeAtEnd(t, accepted)
	for end, stream := range map[string]net.Conn{"dialled": dialled, "accepted": accepted} {
		file, err := stream.(*net.TCPConn).File()
		if err != nil {
			t.Fatal(err)
		}
		ms, err := unix.GetsockoptInt(int(file.Fd()), unix.IPPROTO_TCP, unix.TCP_RTO_MAX_MS)
		if err := errors.Join(err, file.Close()); errors.Is(err, unix.ENOPROTOOPT) {
			t.Skip("TCP_RTO_MAX_MS needs Linux 6.15")
		} else if gap := time.Duration(ms) * time.Millisecond; err != nil || gap != time.Second {
			t.Errorf("the %s end retransmits after up to %v (%v), want 1s", end, gap, err)
		}
	}
}
