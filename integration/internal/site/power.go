package site

import (
	"syscall"

	"github.com/capstan-fs/capstan/integration/harness"
)

// Damage is done to a server while its power is off. It is called when the processes have ended, and may
// look at the files. Its result is called when the disks are no longer mounted.
type Damage func() (apply func())

func (c Injector) powerOff(servers ...*Server) (powerOn func()) {
	return c.PowerOffAndDamage(nil, servers...)
}

// PowerOffAndDamage isolates the servers first, so that their peers see silence and no reset. Weak disks
// lose their power next, in the midst of the daemons' writes. damage may be nil.
func (c Injector) PowerOffAndDamage(damage Damage, servers ...*Server) (powerOn func()) {
	var paths []harness.Path
	var disks []*disk
	for _, s := range servers {
		paths = append(paths, harness.Isolation(s.Node)...)
		disks = append(disks, s.disks()...)
	}
	c.Cluster.LAN.Partition(paths...)
	for _, d := range disks {
		if d.weak != nil {
			c.Cluster.DroppedSectors += d.weak.CutPower(c.Rand.Uint64())
		}
	}
	for _, s := range servers {
		s.Signal(AnyProcess, syscall.SIGKILL)
	}
	for _, s := range servers {
		s.AwaitEnd(AnyProcess)
		s.Must("ss --kill --tcp --all >/dev/null") // a reboot forgets the sockets too
	}
	apply := func() {}
	if damage != nil {
		apply = damage()
	}
	for _, d := range disks {
		d.shutDown()
	}
	apply()
	for _, d := range disks {
		d.boot()
	}
	return func() {
		c.Cluster.LAN.Heal()
		for _, s := range servers {
			s.Start()
		}
	}
}

// blackout also damages a sector of one server, if the disks are weak.
func (c Injector) blackout() (victim string, repair func()) {
	s := c.Cluster.Servers[0]
	if s.disk.weak == nil {
		return "all servers", c.powerOff(c.Cluster.Servers...)
	}
	powerOn := c.PowerOffAndDamage(func() (rot func()) {
		victim, rot = c.rotSector(c.server())
		return rot
	}, c.Cluster.Servers...)
	return "all servers, and " + victim, func() {
		powerOn()
		c.Cluster.Heal()
	}
}
