// Package delaylink joins two network namespaces by a link with an adjustable delay. It needs no
// netem, which many kernels lack: each namespace has a TUN device, and a child process relays.
//
// The caller's namespace, which must be private, is the near end. The far end has no loopback
// addresses and routes everything over the link. Servers that listen on 127.0.0.1 at the near end
// are therefore reached from there, with no change to their configuration.
package delaylink

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"runtime"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/bench/internal/rig"
)

// The addresses of the two ends.
const (
	NearAddress = "10.99.98.1"
	FarAddress  = "10.99.98.2"
)

const device = "delay"

// Link lasts until the end of the Scope that made it.
type Link struct {
	far     *os.File // the namespace
	control *os.File // see relay.control
}

// New makes the far namespace and a link without delay.
func New() *Link {
	link := &Link{}
	nearTUN := rig.Get(openTUN())
	var farTUN *os.File
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread() // never unlocked, so that no other goroutine runs in the namespace
		rig.Must(os.NewSyscallError("unshare", unix.Unshare(unix.CLONE_NEWNET)))
		link.far, farTUN = rig.Get(os.Open("/proc/thread-self/ns/net")), rig.Get(openTUN())
	}()
	<-done

	ends := rig.Get(unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0))
	link.control = os.NewFile(uintptr(ends[0]), "relay control")
	rig.Defer(func() error { return errors.Join(link.control.Close(), link.far.Close()) })
	cmd := rig.Command(rig.Self, relayVerb)
	cmd.ExtraFiles = []*os.File{nearTUN, farTUN, os.NewFile(uintptr(ends[1]), "relay control")}
	rig.Start(cmd)
	for _, f := range cmd.ExtraFiles {
		rig.Must(f.Close())
	}

	// route_localnet belongs to the device, and lets 127.0.0.0/8 pass through it.
	const configure = `echo 1 >/proc/sys/net/ipv4/conf/$0/route_localnet
		ip address add $1/24 dev $0
		ip link set $0 mtu 65000 txqueuelen 5000 up`
	rig.Run("sh", "-ec", configure, device, NearAddress)
	rig.Run(link.Far("sh", "-ec", configure+`
		ip link set lo up
		ip address flush dev lo
		ip route add default dev $0 src $1`, device, FarAddress)...)
	return link
}

// Far returns a command line that runs the command at the far end.
func (l *Link) Far(command ...string) []string {
	return append([]string{"nsenter", fmt.Sprintf("--net=/proc/%d/fd/%d", os.Getpid(), l.far.Fd())}, command...)
}

// SetRTT adds half of rtt to each direction, for all packets that are sent after it returns.
func (l *Link) SetRTT(rtt time.Duration) {
	rig.Must(binary.Write(l.control, binary.NativeEndian, rtt/2))
	rig.Must(binary.Read(l.control, binary.NativeEndian, &rtt))
}

// openTUN creates the device in the namespace of the calling thread.
func openTUN() (*os.File, error) {
	request, err := unix.NewIfreq(device)
	if err != nil {
		return nil, err
	}
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("open /dev/net/tun: %w", err)
	}
	request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
	if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, request); err != nil {
		return nil, errors.Join(fmt.Errorf("create TUN device: %w", err), unix.Close(fd))
	}
	return os.NewFile(uintptr(fd), "/dev/net/tun"), nil
}
