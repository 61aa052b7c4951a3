package site

import (
	"fmt"
	"syscall"
)

// TakeImages copies everything that each server stores, once the cluster has taken in the newest.
// It fits Options.Grown. The servers must have no Disks.
func (c *Cluster) TakeImages() {
	c.t.Helper()
	stage := len(c.Servers)
	for _, s := range c.Servers {
		c.AwaitServers(s, stage)
		s.Stop(syscall.SIGTERM)
		s.Must(fmt.Sprintf("cp -a --sparse=always var/lib/capstan image%d", stage))
		s.Start()
	}
	c.AwaitServers(c.Servers[0], stage)
}

// AwaitServers waits until a server sees so many monitors and OSDs running, and an active rank.
func (c *Cluster) AwaitServers(on *Server, count int) {
	c.t.Helper()
	AwaitSuccess(c.t, on.Node, fmt.Sprintf(`%s status | tee status.out; grep -q '^mons *%d of %[2]d' status.out &&
		test $(grep -c '^osd[.0-9]* *up' status.out) = %[2]d && grep -q '^rank.* active' status.out`, on.Program, count))
}

// PutBack gives a stopped server the files that it had when the cluster had so many servers.
func (s *Server) PutBack(stage int) {
	s.Must(fmt.Sprintf("rm -r var/lib/capstan && cp -a --sparse=always image%d var/lib/capstan", stage))
}
