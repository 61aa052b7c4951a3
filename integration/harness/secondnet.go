package harness

import (
	"fmt"
	"strings"
)

// SecondSubnet is the network of AddSecondLink.
const SecondSubnet = "10.1.0.0/24"

// AddSecondLink connects the host to a second bridge by eth1. The host 10.0.0.N gets 10.1.0.N.
func (h *Node) AddSecondLink() {
	h.lan.t.Helper()
	h.lan.bridge.Must(fmt.Sprintf("{ ip link show br1 || ip link add br1 up type bridge; } && "+
		"ip link add %s-2 up master br1 type veth peer name eth1 netns %d", h.port, h.holder))
	h.Must(fmt.Sprintf("ip addr add %s/24 dev eth1 && ip link set eth1 gso_max_segs 1 up", strings.Replace(h.IP, "10.0.", "10.1.", 1)))
}

// UnplugSecond is Unplug for the second link alone.
func (h *Node) UnplugSecond() { h.lan.bridge.Must("ip link set " + h.port + "-2 nomaster") }

// PlugSecond undoes UnplugSecond.
func (h *Node) PlugSecond() { h.lan.bridge.Must("ip link set " + h.port + "-2 master br1") }

// SetSecondSwitchMTU makes the second bridge drop larger packets from and to the host, silently.
func (h *Node) SetSecondSwitchMTU(bytes int) {
	h.lan.bridge.Must(fmt.Sprintf("ip link set %s-2 mtu %d", h.port, bytes))
}

// Sent counts the bytes that the host has sent on an interface.
func (h *Node) Sent(device string) (bytes int) {
	h.lan.t.Helper()
	_, err := fmt.Sscan(h.Must("awk '$1 == \""+device+":\" { print $10 }' /proc/net/dev"), &bytes)
	h.lan.check(err)
	return bytes
}

// LoseOnSecond makes the second bridge drop a share of the host's packets. It replaces any partition.
func (h *Node) LoseOnSecond(percent int) {
	second := &Node{IP: strings.Replace(h.IP, "10.0.", "10.1.", 1)}
	h.lan.Partition(Path{From: second, Only: Loss(percent)}, Path{To: second, Only: Loss(percent)})
}
