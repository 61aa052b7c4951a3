package auth

import (
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

// A file ticket is one AES block: the id of a key and an inode number. Its secret comes from the
// CA's key, so it changes with the CA. Meanwhile ranks issue tickets under both secrets, and mounts
// have the monitors convert those that they have cached.

const (
	ticketSize      = aes.BlockSize
	ticketsPerBatch = 1000 // fits a request
)

// ticketSecret derives the secret with which ranks issue file tickets and OSDs check them.
func ticketSecret(caKey []byte) [sha256.Size]byte {
	mac := hmac.New(sha256.New, caKey)
	mac.Write([]byte("capstan file tickets"))
	return [sha256.Size]byte(mac.Sum(nil))
}

func ticketCipher(secret [sha256.Size]byte) cipher.Block {
	block, err := aes.NewCipher(secret[:])
	if err != nil {
		panic(err) // it fails only for a wrong length
	}
	return block
}

// ticketCiphers are those of one key map.
type ticketCiphers struct {
	epoch         uint64
	current, next cipher.Block
	nextCA        uint64
}

// learnTicketSecrets is called with t.mu held.
func (t *trust) learnTicketSecrets(keys *wire.KeyMap) {
	if old := t.tickets.Load(); keys.TicketSecret == [sha256.Size]byte{} || old != nil && old.epoch >= keys.Epoch {
		return
	}
	c := &ticketCiphers{epoch: keys.Epoch, current: ticketCipher(keys.TicketSecret), nextCA: keys.NextCA}
	if keys.NextCA != 0 {
		c.next = ticketCipher(keys.NextTicketSecret)
	}
	t.tickets.Store(c)
}

// TicketCiphers returns the cipher of file tickets, which is nil unless n has a daemon key and maps.
// While the CA is being replaced, it also returns the next cipher and the generation of its CA.
func (n *Network) TicketCiphers() (current, next cipher.Block, nextCA uint64) {
	if c := n.trust.tickets.Load(); c != nil {
		return c.current, c.next, c.nextCA
	}
	return nil, nil, 0
}

// TicketHolder converts all of its tickets whose NextCA is not generation. exchange returns the
// replacements in the same order.
type TicketHolder = func(generation uint64, exchange func([]*wire.FileTicket) ([]*wire.FileTicket, error)) error

// HoldTickets has holder called when the CA is being replaced, until release is called.
func (n *Network) HoldTickets(holder TicketHolder) (release func()) {
	r := n.own
	r.mu.Lock()
	defer r.mu.Unlock()
	r.holders[&holder] = struct{}{}
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(r.holders, &holder)
	}
}

func (r *renewer) exchangeTickets(ctx context.Context, generation uint64) error {
	// The monitor refuses while some rank may still issue tickets under the old secret alone.
	if _, err := r.askLeader(ctx, request{Exchange: generation}); err != nil {
		return err
	}
	exchange := func(old []*wire.FileTicket) (converted []*wire.FileTicket, err error) {
		for batch := range slices.Chunk(old, ticketsPerBatch) {
			req := request{Exchange: generation}
			for _, t := range batch {
				req.Tickets = append(append(req.Tickets, t.MAC[:]...), t.Next[:]...)
			}
			v, err := r.askLeader(ctx, req)
			if err != nil {
				return nil, err
			}
			if len(v.Tickets) != len(req.Tickets) {
				return nil, errors.New("the monitor has returned a wrong number of tickets")
			}
			for b := range slices.Chunk(v.Tickets, 2*ticketSize) {
				converted = append(converted, &wire.FileTicket{MAC: [ticketSize]byte(b), Next: [ticketSize]byte(b[ticketSize:]), NextCA: generation})
			}
		}
		return converted, nil
	}
	r.mu.Lock()
	holders := slices.Collect(maps.Keys(r.holders))
	r.mu.Unlock()
	for _, holder := range holders {
		if err := (*holder)(generation, exchange); err != nil {
			return err
		}
	}
	return nil
}

// convertTickets takes pairs of MACs. If one of a pair was issued to key under the old CA, the answer
// has it and its successor. Otherwise it has zeros.
func convertTickets(pairs []byte, key wire.KeyID, oldCAKey, nextCAKey []byte) []byte {
	old, next := ticketCipher(ticketSecret(oldCAKey)), ticketCipher(ticketSecret(nextCAKey))
	out := make([]byte, len(pairs))
	var plain [ticketSize]byte
	for at := 0; at+2*ticketSize <= len(pairs); at += 2 * ticketSize {
		for mac := range slices.Chunk(pairs[at:at+2*ticketSize], ticketSize) {
			old.Decrypt(plain[:], mac)
			if key.OwnsTicketWord(binary.BigEndian.Uint64(plain[:])) {
				copy(out[at:], mac)
				next.Encrypt(out[at+ticketSize:], plain[:])
			}
		}
	}
	return out
}
