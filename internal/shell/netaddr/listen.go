package netaddr

import (
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"syscall"

	"github.com/capstan-fs/capstan/msgr"
)

// Network is a TCP network whose listeners report an address that other hosts can reach. Listen
// also takes the addresses that ForOSD and ForMDS return.
type Network struct {
	msgr.Network
	Monitors []string
	Host     string // to advertise; empty: the source of the route to the monitors
}

// automatic, followed by a preferred port, leaves the choice of the address to Listen.
const automatic = "auto:"

// ForOSD is the default listen address of an OSD. The id picks the port, so that it is the same
// after a restart.
func ForOSD(id int) string { return automatic + strconv.Itoa(FirstPort+1+id%(LastPort-FirstPort)) }

// ForMDS is the default listen address of an MDS.
func ForMDS() string { return automatic + strconv.Itoa(FirstPort) }

// Listen implements msgr.Network.
func (n Network) Listen(addr string) (net.Listener, error) {
	route, err := RouteTo(n.Monitors)
	first, auto := strings.CutPrefix(addr, automatic)
	host := n.Host
	if host == "" && (auto || IsWildcard(addr)) {
		if err != nil {
			return nil, fmt.Errorf("cannot tell which address to advertise, set advertise: %w", err)
		}
		host = route.Source.String()
	}
	var l net.Listener
	switch {
	case !auto:
		l, err = n.Network.Listen(addr)
	case n.Host == "" && IsLoopback(host): // test clusters share a host, and no firewall is between them
		l, err = n.Network.Listen(net.JoinHostPort(host, "0"))
	default:
		l, err = n.listenInRange(host, first)
	}
	if err != nil {
		return nil, err
	}
	at := l.Addr()
	if tcp, ok := at.(*net.TCPAddr); ok && tcp.IP.IsUnspecified() {
		if n.Host == "" && IsLoopback(host) {
			host = outerAddr(host)
		}
		at, err = net.ResolveTCPAddr("tcp", net.JoinHostPort(host, strconv.Itoa(tcp.Port)))
	} else if !auto {
		host = Host(addr)
	}
	if err == nil {
		err = route.CheckReachable(at.String())
	}
	if err != nil {
		return nil, errors.Join(err, l.Close())
	}
	if tcp, ok := at.(*net.TCPAddr); ok && advertise(host, tcp) != tcp.String() {
		at = namedAddr(advertise(host, tcp))
	}
	return advertised{l, at}, nil
}

// listenInRange tries the preferred port, then the range from its end, where few daemons have
// their preferred port.
func (n Network) listenInRange(host, preferred string) (net.Listener, error) {
	l, err := n.Network.Listen(net.JoinHostPort(host, preferred))
	for port := LastPort; errors.Is(err, syscall.EADDRINUSE); port-- {
		if port < FirstPort {
			return nil, fmt.Errorf("all ports from %d to %d are in use on %s", FirstPort, LastPort, host)
		}
		l, err = n.Network.Listen(net.JoinHostPort(host, strconv.Itoa(port)))
	}
	return l, err
}

// outerAddr is this host's first address beyond loopback, or fallback if none is known.
func outerAddr(fallback string) string {
	addrs, err := net.InterfaceAddrs()
	if err != nil {
		return fallback
	}
	for _, a := range addrs {
		if n, ok := a.(*net.IPNet); ok && n.IP.IsGlobalUnicast() {
			return n.IP.String()
		}
	}
	return fallback
}

type advertised struct {
	net.Listener
	addr net.Addr
}

func (a advertised) Addr() net.Addr { return a.addr }

// namedAddr is a TCP address with a DNS name.
type namedAddr string

func (namedAddr) Network() string  { return "tcp" }
func (a namedAddr) String() string { return string(a) }
