package auth

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hmac"
	"crypto/sha256"

	"github.com/capstan-fs/capstan/internal/auth/keyring"
)

// ticketSecret derives the secret with which ranks issue file tickets and OSDs check them.
func ticketSecret(ring *keyring.Ring) [sha256.Size]byte {
	mac := hmac.New(sha256.New, ring.CAKey)
	mac.Write([]byte("capstan file tickets"))
	return [sha256.Size]byte(mac.Sum(nil))
}

func (t *trust) learnTicketSecret(secret [sha256.Size]byte) {
	if t.tickets.Load() == nil && secret != [sha256.Size]byte{} {
		block, err := aes.NewCipher(secret[:])
		if err != nil {
			panic(err) // it fails only for a wrong length
		}
		t.tickets.Store(&block)
	}
}

// TicketCipher returns the cipher of file tickets. It is nil unless n has a daemon key and maps.
func (n *Network) TicketCipher() cipher.Block {
	if block := n.trust.tickets.Load(); block != nil {
		return *block
	}
	return nil
}
