package serving

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"

	"github.com/capstan-fs/capstan/msgr"
)

// The cluster of `capstan demo` has no keys, and so listens on no port. Its gateway reaches it through
// a Unix socket. A connection begins with the length of an address and that address, and the relay
// answers with one byte once it has reached it.

// RelayEnv names that socket to the gateway.
const RelayEnv = "CAPSTAN_S3_RELAY"

// Relay connects those who come to l with the network, until l is closed.
func Relay(ctx context.Context, l net.Listener, network msgr.Network) error {
	for {
		conn, err := l.Accept()
		if errors.Is(err, net.ErrClosed) {
			return nil
		}
		if err != nil {
			return err
		}
		go relay(ctx, conn, network)
	}
}

// relay reports a failure by closing the connection, as a network does.
func relay(ctx context.Context, outer net.Conn, network msgr.Network) {
	defer func() { _ = outer.Close() }()
	var length [1]byte
	if _, err := io.ReadFull(outer, length[:]); err != nil {
		return
	}
	addr := make([]byte, length[0])
	if _, err := io.ReadFull(outer, addr); err != nil {
		return
	}
	inner, err := network.Dial(ctx, string(addr))
	if err != nil {
		return
	}
	defer func() { _ = inner.Close() }()
	if _, err := outer.Write([]byte{0}); err != nil {
		return
	}
	ended := make(chan struct{}, 2)
	pump := func(to, from net.Conn) {
		_, _ = io.Copy(to, from) // either way, both ends are closed next
		ended <- struct{}{}
	}
	go pump(inner, outer)
	go pump(outer, inner)
	<-ended
}

// Relayed is the network behind the socket at this path.
type Relayed string

// Listen fails: only clients come through a relay.
func (Relayed) Listen(string) (net.Listener, error) { return nil, errors.ErrUnsupported }

// Dial connects to an address of that network.
func (r Relayed) Dial(ctx context.Context, addr string) (net.Conn, error) {
	if len(addr) > 255 {
		return nil, fmt.Errorf("relay: the address %q is too long", addr)
	}
	conn, err := new(net.Dialer).DialContext(ctx, "unix", string(r))
	if err != nil {
		return nil, err
	}
	_, err = conn.Write(append([]byte{byte(len(addr))}, addr...))
	if err == nil {
		_, err = io.ReadFull(conn, make([]byte, 1))
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("relay to %s: %w", addr, err), conn.Close())
	}
	return conn, nil
}
