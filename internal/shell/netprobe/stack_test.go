package netprobe

import (
	"net"
	"testing"
)

func TestThePortIsAtTheBottomOfItsStack(t *testing.T) {
	all := devices{
		1: {name: "eth0", master: 3}, 2: {name: "eth1", master: 3}, 3: {name: "bond0", kind: "bond"},
		4: {name: "bond0.7", kind: "vlan", parent: 3, master: 5}, 5: {name: "br0", kind: "bridge"},
		6: {name: "tap0", kind: "tun", master: 5},
		7: {name: "veth0", kind: "veth", parent: 8, master: 5}, 8: {name: "veth1", kind: "veth", parent: 7},
		9:  {name: "pod", kind: "macvlan"},
		10: {name: "br1", kind: "bridge"}, 11: {name: "eth2", master: 10}, 12: {name: "eth3", master: 10},
	}
	for top, want := range map[int]string{1: "eth0", 4: "bond0", 5: "bond0", 8: "veth1", 9: "pod", 10: "br1"} {
		if got := all.bottom(top).name; got != want {
			t.Errorf("%s is on %s, want %s", all[top].name, got, want)
		}
	}
}

func TestTheKernelDescribesTheLoopbackInterface(t *testing.T) {
	all, err := listDevices()
	if err != nil {
		t.Fatal(err)
	}
	loopback, err := net.InterfaceByName("lo")
	if err != nil {
		t.Fatal(err)
	}
	if got := all[loopback.Index]; got != (device{name: "lo"}) {
		t.Errorf("the loopback interface is %+v", got)
	}
}
