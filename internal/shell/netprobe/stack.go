package netprobe

import (
	"encoding/binary"
	"fmt"
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

// maxStackDepth is how deep Linux nests interfaces (MAX_NEST_DEV).
const maxStackDepth = 8

// device is the place of an interface in a stack, such as a bridge on a VLAN on a bond.
type device struct {
	name, kind string
	parent     int // the index of the interface that it sends through; 0: none in this network namespace
	master     int // the index of its bridge or bond
}

// devices are the interfaces of a network namespace, by index.
type devices map[int]device

// portBelow names the interface at the bottom of the stack that top is on. Other networks may fill that port
// without showing in the counters of top. If the kernel does not describe the stack, top stands for the port.
func portBelow(top net.Interface) string {
	all, err := listDevices()
	if _, known := all[top.Index]; err != nil || !known {
		return top.Name
	}
	return all.bottom(top.Index).name
}

// bottom ends at a bond, whose counters include all its members.
func (all devices) bottom(index int) device {
	for range maxStackDepth {
		below := all[index].parent
		if all[index].kind == "bridge" {
			below = all.uplink(index)
		}
		if _, known := all[below]; !known || all[index].kind == "veth" { // its parent is its peer
			break
		}
		index = below
	}
	return all[index]
}

// uplink returns the only member of a bridge that leads to no guest, or 0.
func (all devices) uplink(bridge int) (uplink int) {
	for index, d := range all {
		if d.master != bridge || d.kind == "veth" || d.kind == "tun" {
			continue
		}
		if uplink != 0 {
			return 0
		}
		uplink = index
	}
	return uplink
}

// listDevices uses netlink, since /sys may show another network namespace.
func listDevices() (devices, error) {
	table, err := syscall.NetlinkRIB(unix.RTM_GETLINK, unix.AF_UNSPEC)
	if err != nil {
		return nil, fmt.Errorf("list the network interfaces: %w", err)
	}
	messages, err := syscall.ParseNetlinkMessage(table)
	if err != nil {
		return nil, fmt.Errorf("parse the network interfaces: %w", err)
	}
	all := devices{}
	for _, m := range messages {
		if m.Header.Type != unix.RTM_NEWLINK {
			continue
		}
		var header unix.IfInfomsg
		if _, err := binary.Decode(m.Data, binary.NativeEndian, &header); err != nil {
			return nil, fmt.Errorf("parse a network interface: %w", err)
		}
		attrs, err := syscall.ParseNetlinkRouteAttr(&m)
		if err != nil {
			return nil, fmt.Errorf("parse network interface %d: %w", header.Index, err)
		}
		all[int(header.Index)] = deviceOf(attrs)
	}
	return all, nil
}

func deviceOf(attrs []syscall.NetlinkRouteAttr) (d device) {
	parentIsElsewhere := false
	for _, a := range attrs {
		switch a.Attr.Type &^ unix.NLA_F_NESTED {
		case unix.IFLA_IFNAME:
			d.name = unix.ByteSliceToString(a.Value)
		case unix.IFLA_LINK:
			d.parent = int(binary.NativeEndian.Uint32(a.Value))
		case unix.IFLA_LINK_NETNSID:
			parentIsElsewhere = true
		case unix.IFLA_MASTER:
			d.master = int(binary.NativeEndian.Uint32(a.Value))
		case unix.IFLA_LINKINFO: // the kind comes first, if the interface has a kind
			if len(a.Value) > unix.SizeofRtAttr && binary.NativeEndian.Uint16(a.Value[2:]) == unix.IFLA_INFO_KIND {
				d.kind = unix.ByteSliceToString(a.Value[unix.SizeofRtAttr:])
			}
		}
	}
	if parentIsElsewhere {
		d.parent = 0
	}
	return d
}
