// Package ticket holds what OSDs demand of a key with a path, for each cached file.
package ticket

import (
	"sync"

	"github.com/capstan-fs/capstan/objecter"
	"github.com/capstan-fs/capstan/wire"
)

// Exchange converts tickets when the cluster's CA is replaced.
type Exchange = func([]*wire.FileTicket) ([]*wire.FileTicket, error)

// Cache has a lock of its own, which the objecter takes too. It is nil for a key without a path.
type Cache struct {
	mu    sync.RWMutex
	byIno map[wire.Ino]*wire.FileTicket
}

// New returns the cache for a key, which may be nil.
func New(id *wire.Identity) *Cache {
	if id == nil || id.Path == "" {
		return nil
	}
	return &Cache{byIno: map[wire.Ino]*wire.FileTicket{}}
}

// Put keeps a file's ticket, unless that is nil.
func (c *Cache) Put(ino wire.Ino, t *wire.FileTicket) {
	if c != nil && t != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.byIno[ino] = t
	}
}

// Forget drops a file's ticket.
func (c *Cache) Forget(ino wire.Ino) {
	if c != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.byIno, ino)
	}
}

// Options adds the ticket of obj's file.
func (c *Cache) Options(obj wire.ObjectID, o objecter.Options) objecter.Options {
	if c != nil {
		o.Ticket, o.Tickets = c.Ticket(obj), c
	}
	return o
}

// Ticket implements objecter.TicketSource.
func (c *Cache) Ticket(obj wire.ObjectID) *wire.FileTicket {
	ino, _, _ := wire.ParseDataObject(obj.Name)
	return c.Of(ino)
}

// Of returns a file's ticket, or nil.
func (c *Cache) Of(ino wire.Ino) *wire.FileTicket {
	if c == nil {
		return nil
	}
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.byIno[ino]
}

// Renew converts all tickets to a generation of the CA. It holds the lock for one batch at a time,
// so that no operation waits for a large cache.
func (c *Cache) Renew(generation uint64, exchange Exchange) error {
	const batch = 1000
	var inos []wire.Ino
	var old []*wire.FileTicket
	convert := func() error {
		c.mu.Unlock()
		converted, err := exchange(old)
		c.mu.Lock()
		for i, next := range converted {
			if c.byIno[inos[i]] == old[i] {
				c.byIno[inos[i]] = next
			}
		}
		inos, old = inos[:0], old[:0]
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for ino, t := range c.byIno { // entries that are added meanwhile are current
		if t.NextCA == generation {
			continue
		}
		inos, old = append(inos, ino), append(old, t)
		if len(old) == batch {
			if err := convert(); err != nil {
				return err
			}
		}
	}
	return convert()
}
