package access

import (
	"crypto/aes"
	"crypto/cipher"
	"testing"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/wire"
)

type fixedSecret struct{ cipher.Block }

func (s fixedSecret) TicketCiphers() (_, _ cipher.Block, _ uint64) { return s.Block, nil, 0 }

func TestTicketIsForOneKeyAndOneFile(t *testing.T) {
	peerOf := func(key wire.KeyID, secret string) *peer {
		block, err := aes.NewCipher([]byte(secret))
		if err != nil {
			t.Fatal(err)
		}
		g := NewGuard(wire.KindOSD, zerolog.Nop())
		g.tickets = fixedSecret{block}
		g.SetDataPools(0)
		return &peer{guard: g, id: &wire.Identity{Key: key, Role: wire.RoleClient, Path: "/a"}}
	}
	const ours, foreign = "0123456789abcdef", "fedcba9876543210"
	file, ancestor := &wire.InodeStat{Ino: 100, ObjectSize: 4096}, &wire.InodeStat{Ino: 101}
	peerOf(1, ours).Sending(1, &wire.Reply{Target: ancestor, Entries: []wire.DirEntry{{Stat: file}, {}}})
	for name, test := range map[string]struct {
		peer    *peer
		ino     wire.Ino
		ticket  *wire.FileTicket
		allowed bool
	}{
		"as issued":       {peerOf(1, ours), 100, file.Ticket, true},
		"another file":    {peerOf(1, ours), 101, file.Ticket, false},
		"another key":     {peerOf(2, ours), 100, file.Ticket, false},
		"another cluster": {peerOf(1, foreign), 100, file.Ticket, false},
		"above the path":  {peerOf(1, ours), 101, ancestor.Ticket, false},
	} {
		op := &wire.OSDOp{Object: wire.DataObject(0, test.ino, 7).Name, Ticket: test.ticket}
		if d := test.peer.checkObjectOp(op); (d == nil) != test.allowed {
			t.Errorf("%s: denial %v", name, d)
		}
	}
}
