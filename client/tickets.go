package client

import (
	"sync"

	"github.com/capstan-fs/capstan/objecter"
	"github.com/capstan-fs/capstan/wire"
)

// tickets holds what OSDs demand of a key with a path, for each cached file. It has its own lock,
// because object operations are submitted with and without the client's. It is nil for other keys.
type tickets struct {
	mu    sync.RWMutex
	byIno map[wire.Ino]*wire.FileTicket
}

func newTickets(id *wire.Identity) *tickets {
	if id == nil || id.Path == "" {
		return nil
	}
	return &tickets{byIno: map[wire.Ino]*wire.FileTicket{}}
}

func (t *tickets) learn(st *wire.InodeStat) {
	if t != nil && st.Ticket != nil {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.byIno[st.Ino] = st.Ticket
	}
}

func (t *tickets) forget(ino wire.Ino) {
	if t != nil {
		t.mu.Lock()
		defer t.mu.Unlock()
		delete(t.byIno, ino)
	}
}

// options adds the ticket of obj's file.
func (t *tickets) options(obj wire.ObjectID, o objecter.Options) objecter.Options {
	if t != nil {
		o.Ticket, o.Tickets = t.Ticket(obj), t
	}
	return o
}

// Ticket implements objecter.TicketSource.
func (t *tickets) Ticket(obj wire.ObjectID) *wire.FileTicket {
	ino, _, _ := wire.ParseDataObject(obj.Name)
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.byIno[ino]
}

// dialObjects returns the object store for the client's present instance.
func (c *Client) dialObjects() Objects {
	objects := c.cfg.Cluster.Objects(c.inst)
	if n, ok := objects.(netObjects); ok {
		n.tickets = c.tickets
		return n
	}
	return objects
}
