package client

import (
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

type ticketExchange = func([]*wire.FileTicket) ([]*wire.FileTicket, error)

// ticketNetwork is a network that converts tickets when the cluster's CA is replaced.
type ticketNetwork interface {
	HoldTickets(func(generation uint64, exchange ticketExchange) error) (release func())
}

// offerTickets lets the network convert the client's tickets until release is called.
func (c *Client) offerTickets() (release func()) {
	if cluster, ok := c.cfg.Cluster.(*netCluster); ok && c.tickets != nil {
		if n, ok := cluster.cfg.Net.(ticketNetwork); ok {
			return n.HoldTickets(c.renewTickets)
		}
	}
	return func() {}
}

// renewTickets converts the tickets of delegated inode numbers first: a create moves one of those
// to the cached files at any time.
func (c *Client) renewTickets(generation uint64, exchange ticketExchange) error {
	var old []*wire.FileTicket
	c.eachDelegated(func(a *asyncSession) { old = append(old, a.tickets...) })
	old = slices.DeleteFunc(old, func(t *wire.FileTicket) bool { return t == nil || t.NextCA == generation })
	converted, err := exchange(old)
	if err != nil {
		return err
	}
	successor := make(map[*wire.FileTicket]*wire.FileTicket, len(old))
	for i, t := range old {
		successor[t] = converted[i]
	}
	c.eachDelegated(func(a *asyncSession) {
		for i, t := range a.tickets {
			if next := successor[t]; next != nil {
				a.tickets[i] = next
			}
		}
	})
	return c.tickets.renew(generation, exchange)
}

func (c *Client) eachDelegated(f func(*asyncSession)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range c.sessions {
		if s != nil {
			f(&s.async)
		}
	}
}

// renew holds the lock for one batch at a time, so that no operation waits for a large cache.
func (t *tickets) renew(generation uint64, exchange ticketExchange) error {
	const batch = 1000
	var inos []wire.Ino
	var old []*wire.FileTicket
	convert := func() error {
		t.mu.Unlock()
		converted, err := exchange(old)
		t.mu.Lock()
		for i, next := range converted {
			if t.byIno[inos[i]] == old[i] {
				t.byIno[inos[i]] = next
			}
		}
		inos, old = inos[:0], old[:0]
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for ino, ticket := range t.byIno { // entries that are added meanwhile are current
		if ticket.NextCA == generation {
			continue
		}
		if inos, old = append(inos, ino), append(old, ticket); len(old) == batch {
			if err := convert(); err != nil {
				return err
			}
		}
	}
	return convert()
}
