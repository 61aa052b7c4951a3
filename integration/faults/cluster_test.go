package faults

import (
	"testing"

	"github.com/capstan-fs/capstan/integration/internal/site"
)

// cluster has two clients, each with an agent on its mount.
type cluster struct {
	*site.Cluster
	t       *testing.T
	clients []*client
}

type client struct {
	*site.Client
	*agent
	t *testing.T
}

func newCluster(t *testing.T, mountFlags string, o site.Options) *cluster {
	c := &cluster{Cluster: site.New(t, o), t: t}
	for range 2 {
		host := c.AddClient("capstan", mountFlags)
		c.clients = append(c.clients, &client{Client: host, agent: startAgent(t, host.Mountpoint()), t: t})
	}
	return c
}

// remountDead replaces each mount that has ended with its process, as its operator would.
func (c *cluster) remountDead() {
	for _, cl := range c.clients {
		if !cl.Restarts() && cl.IsDead() {
			cl.remount()
		}
	}
}

func (c *client) mount() {
	c.Mount()
	c.start(c.t, c.Mountpoint())
}

// remount leaves the client with empty caches.
func (c *client) remount() {
	c.Kill()
	c.Unmount()
	c.mount()
}
