// Package netaddr chooses the addresses that daemons listen on and advertise.
package netaddr

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"
)

// The ports of a host. Raft uses the one after MonPort.
const (
	MonPort   = 6789
	FirstPort = 6800 // of MDS daemons and OSDs
	LastPort  = 6899
)

// Host is addr without its port, if it has one.
func Host(addr string) string {
	if host, _, err := net.SplitHostPort(addr); err == nil {
		return host
	}
	return strings.Trim(addr, "[]")
}

// IsLoopback reports whether only this host can reach addr.
func IsLoopback(addr string) bool {
	host := Host(addr)
	return host == "localhost" || host == "mem" || net.ParseIP(host).IsLoopback()
}

// IsWildcard reports whether addr stands for all of a host's addresses.
func IsWildcard(addr string) bool {
	return Host(addr) == "" || net.ParseIP(Host(addr)).IsUnspecified()
}

// NextPort is addr with its port raised by one.
func NextPort(addr string) (string, error) {
	host, port, err := net.SplitHostPort(addr)
	n, nerr := strconv.Atoi(port)
	if err != nil || nerr != nil || n < 1 || n > 65534 {
		return "", fmt.Errorf("%q is not HOST:PORT with a port from 1 to 65534", addr)
	}
	return net.JoinHostPort(host, strconv.Itoa(n+1)), nil
}

// WithPortOf is addr, with the port of other if it has none.
func WithPortOf(addr, other string) string {
	_, port, err := net.SplitHostPort(other)
	if _, _, hasNone := net.SplitHostPort(addr); hasNone == nil || err != nil {
		return addr
	}
	return net.JoinHostPort(Host(addr), port)
}

// Same reports whether two addresses are equal, or resolve alike.
func Same(a, b string) bool {
	x, errX := net.ResolveTCPAddr("tcp", a)
	y, errY := net.ResolveTCPAddr("tcp", b)
	return a == b || errX == nil && errY == nil && x.String() == y.String()
}

// advertise returns what other hosts should dial to reach at, to which host has resolved. A DNS
// name stays a name, so that its address may change. Loopback stays recognizable.
func advertise(host string, at *net.TCPAddr) string {
	if _, err := netip.ParseAddr(host); err == nil || at.IP.IsLoopback() {
		return at.String()
	}
	return net.JoinHostPort(host, strconv.Itoa(at.Port))
}

// Monitor turns HOST or HOST:PORT into an address that a monitor can advertise.
func Monitor(addr string) (string, error) {
	host := Host(addr)
	if IsWildcard(addr) {
		return "", fmt.Errorf("%q is a wildcard: give an address that other hosts can reach", addr)
	}
	if _, _, err := net.SplitHostPort(addr); err != nil {
		addr = net.JoinHostPort(host, strconv.Itoa(MonPort))
	}
	if _, err := NextPort(addr); err != nil {
		return "", err
	}
	resolved, err := net.ResolveTCPAddr("tcp", addr)
	if err != nil {
		return "", err
	}
	if resolved.IP.IsLoopback() && !IsLoopback(addr) {
		return "", fmt.Errorf("%s resolves to the loopback address %s: give an IP address that other hosts can reach", host, resolved.IP)
	}
	return advertise(host, resolved), nil
}

// CheckLocal fails unless this host can listen on the host part of addr.
func CheckLocal(addr string) error {
	c, err := net.ListenPacket("udp", net.JoinHostPort(Host(addr), "0"))
	if err != nil {
		return fmt.Errorf("%s is not an address of this host (`ip addr` lists them): %w", Host(addr), err)
	}
	return c.Close()
}

// Route is how this host reaches the monitors.
type Route struct {
	Source netip.Addr // this host's address on the way there
	Remote string     // a monitor on another host, if there is one
}

// RouteTo asks the routing table. It sends no packet to the monitors.
func RouteTo(monitors []string) (Route, error) {
	var route Route
	cause := errors.New("mon_addrs is empty")
	for _, addr := range monitors {
		c, err := net.Dial("udp", addr)
		if err != nil {
			cause = err
			continue
		}
		from, to := c.LocalAddr().(*net.UDPAddr), c.RemoteAddr().(*net.UDPAddr)
		if err := c.Close(); err != nil {
			return route, err
		}
		route.Source = from.AddrPort().Addr().Unmap()
		if !to.IP.IsLoopback() && CheckLocal(to.String()) != nil {
			route.Remote = addr
			break
		}
	}
	if !route.Source.IsValid() {
		return route, fmt.Errorf("no route to a monitor: %w", cause)
	}
	return route, nil
}

// CheckReachable refuses a loopback address if a monitor is on another host.
func (r Route) CheckReachable(addr string) error {
	if IsLoopback(addr) && r.Remote != "" {
		return fmt.Errorf("%s is a loopback address, which the monitor at %s and other hosts cannot reach: use %s", addr, r.Remote, r.Source)
	}
	return nil
}
