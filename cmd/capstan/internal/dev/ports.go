package dev

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"syscall"
)

// Monitors keep their ports. These lie below Linux's default ephemeral range, from which any
// socket could be given a monitor's port before it starts or while it is down.
const (
	firstPort = 20000
	portCount = 10000
)

// freePorts returns n unused loopback addresses. They are picked at random, since stopped clusters
// and those being created do not hold theirs.
func freePorts(n int) (addrs []string, err error) {
	for _, i := range rand.Perm(portCount) {
		if len(addrs) >= n {
			return addrs, nil
		}
		l, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", firstPort+i))
		if errors.Is(err, syscall.EADDRINUSE) {
			continue
		}
		if err != nil {
			return nil, err
		}
		addrs = append(addrs, l.Addr().String())
		if err := l.Close(); err != nil {
			return nil, err
		}
	}
	return nil, fmt.Errorf("too few free ports for the monitors between %d and %d", firstPort, firstPort+portCount-1)
}
