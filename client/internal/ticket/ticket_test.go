package ticket

import (
	"slices"
	"syscall"
	"testing"

	"github.com/capstan-fs/capstan/objecter"
	"github.com/capstan-fs/capstan/wire"
)

func ticketOf(c *Cache, ino wire.Ino) *wire.FileTicket {
	return c.Options(wire.DataObject(0, ino, 3), objecter.Options{}).Ticket
}

func TestOnlyAKeyWithAPathSendsTickets(t *testing.T) {
	given := &wire.FileTicket{}
	for id, want := range map[*wire.Identity]*wire.FileTicket{nil: nil, {}: nil, {Path: "/home"}: given} {
		c := New(id)
		c.Put(7, given)
		c.Put(7, nil) // most messages carry none
		if got := ticketOf(c, 7); got != want || ticketOf(c, 8) != nil {
			t.Errorf("key %+v: the ticket is %v", id, got)
		}
		c.Forget(7)
		if ticketOf(c, 7) != nil {
			t.Errorf("key %+v: the ticket was not forgotten", id)
		}
	}
}

func convert(old []*wire.FileTicket) (next []*wire.FileTicket) {
	for _, t := range old {
		next = append(next, &wire.FileTicket{MAC: t.MAC, NextCA: 2})
	}
	return next
}

func TestRenewConvertsOldTicketsInBatches(t *testing.T) {
	c := New(&wire.Identity{Path: "/home"})
	for ino := range wire.Ino(3000) {
		c.Put(ino, &wire.FileTicket{MAC: [16]byte{byte(ino)}, NextCA: uint64(1 + ino/2500)})
	}
	var batches []int
	err := c.Renew(2, func(old []*wire.FileTicket) ([]*wire.FileTicket, error) {
		batches = append(batches, len(old))
		return convert(old), nil
	})
	if err != nil || !slices.Equal(batches, []int{1000, 1000, 500}) {
		t.Errorf("batches %v, error %v", batches, err)
	}
	for ino := range wire.Ino(3000) {
		if got := ticketOf(c, ino); got.NextCA != 2 || got.MAC[0] != byte(ino) {
			t.Fatalf("inode %v has %+v", ino, got)
		}
	}
}

func TestRenewKeepsWhatChangedDuringTheExchange(t *testing.T) {
	c, newer := New(&wire.Identity{Path: "/home"}), &wire.FileTicket{NextCA: 2}
	c.Put(1, &wire.FileTicket{})
	c.Put(2, &wire.FileTicket{})
	err := c.Renew(2, func(old []*wire.FileTicket) ([]*wire.FileTicket, error) {
		c.Put(1, newer)
		c.Forget(2)
		return convert(old), nil
	})
	if err != nil || ticketOf(c, 1) != newer || ticketOf(c, 2) != nil {
		t.Errorf("tickets %v and %v, error %v", ticketOf(c, 1), ticketOf(c, 2), err)
	}
}

func TestFailedRenewKeepsTheOldTicket(t *testing.T) {
	c, old := New(&wire.Identity{Path: "/home"}), &wire.FileTicket{}
	c.Put(1, old)
	err := c.Renew(2, func([]*wire.FileTicket) ([]*wire.FileTicket, error) { return nil, syscall.EIO })
	if err != syscall.EIO || ticketOf(c, 1) != old {
		t.Errorf("ticket %v, error %v", ticketOf(c, 1), err)
	}
}
