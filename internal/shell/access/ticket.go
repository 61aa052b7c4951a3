package access

import (
	"crypto/cipher"
	"crypto/subtle"
	"encoding/binary"
	"slices"

	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

// OSDs know no paths. So a rank adds a ticket to every file that it shows to a key with a path, and
// OSDs demand it. A ticket is a snapshot or 0, the key's id and the inode number, encrypted as one AES
// block with a secret of the daemons, which is a MAC for messages of that one length.

// ticketSource is a network that has the secret before it admits a peer with a key.
// While the CA is being replaced, there is a next secret, and both are accepted.
type ticketSource interface {
	TicketCiphers() (current, next cipher.Block, nextCA uint64)
}

// WithTickets lets g issue and check tickets with the secret that network learns from the monitors.
// Without it, an OSD refuses all keys with a path.
func (g *Guard) WithTickets(network msgr.Network) *Guard {
	g.tickets, _ = network.(ticketSource)
	return g
}

func (p *peer) needsTickets() bool { return p.id != nil && p.id.Path != "" }

// ticket returns nil if the secret is unknown.
func (p *peer) ticket(ino wire.Ino, snap wire.SnapID) *wire.FileTicket {
	word, fits := p.id.Key.TicketWord(snap)
	if p.guard.tickets == nil || !fits {
		return nil
	}
	block, next, nextCA := p.guard.tickets.TicketCiphers()
	if block == nil {
		return nil
	}
	var t wire.FileTicket
	binary.BigEndian.PutUint64(t.MAC[:8], word)
	binary.BigEndian.PutUint64(t.MAC[8:], uint64(ino))
	if next != nil {
		next.Encrypt(t.Next[:], t.MAC[:])
		t.NextCA = nextCA
	}
	block.Encrypt(t.MAC[:], t.MAC[:])
	return &t
}

func (p *peer) validTicket(ino wire.Ino, snap wire.SnapID, shown *wire.FileTicket) bool {
	want := p.ticket(ino, snap)
	if want == nil || shown == nil {
		return false
	}
	has := func(mac [16]byte) bool {
		return subtle.ConstantTimeCompare(mac[:], shown.MAC[:])|subtle.ConstantTimeCompare(mac[:], shown.Next[:]) == 1
	}
	return has(want.MAC) || want.NextCA != 0 && has(want.Next)
}

// addTickets completes a rank's message. Only files within the key's path come with a layout.
func (p *peer) addTickets(m wire.Message) {
	add := func(st *wire.InodeStat) {
		if st != nil && st.FileLayout().ObjectSize != 0 {
			p.addTicket(st, 0)
		}
	}
	switch m := m.(type) {
	case *wire.CapGrant:
		add(&m.Stat)
	case *wire.Reply:
		add(m.Target)
		for d := m.Delegation; d != nil && len(d.Tickets) < int(d.Inos); { // no other file gets these numbers
			d.Tickets = append(d.Tickets, p.ticket(d.FirstIno+wire.Ino(len(d.Tickets)), 0))
		}
		for i := range m.Entries {
			add(m.Entries[i].Stat)
		}
	}
}

func (p *peer) addTicket(st *wire.InodeStat, snap wire.SnapID) {
	st.Ticket = p.ticket(st.Ino, snap)
	for i, o := range st.Origins {
		st.Origins[i].Ticket = p.ticket(o.Ino, o.Snap)
	}
}

// needsSnapTickets reports whether ranks demand tickets too. They keep no state about snapshots, so a
// ticket is the proof that the key was let through the directories above.
func (p *peer) needsSnapTickets() bool { return p.needsTickets() || p.id != nil && p.id.RootSquash }

func (p *peer) addSnapTickets(r *wire.SnapReply) {
	for i, s := range r.Snapshots {
		r.Snapshots[i].Ticket = p.ticket(s.Root, s.ID)
	}
	for i := range r.Entries {
		if e := &r.Entries[i]; e.Stat.Valid != 0 && !e.Denied {
			p.addTicket(&e.Stat, r.ID)
		}
	}
}

func (p *peer) maySeeSnapshots(m *wire.Request) bool {
	if !p.needsSnapTickets() {
		return true
	} else if s := m.Snap; s != nil && m.Op == wire.OpSnapRead {
		return p.validTicket(s.Dir, s.ID, s.Ticket)
	}
	return !slices.ContainsFunc(m.Origins, func(o wire.Origin) bool { return !p.validTicket(o.Ino, o.Snap, o.Ticket) })
}
