package mountstate

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

// Messages keeps the requests and cap flushes that a rank may not have received, although programs have
// seen them succeed. A successor sends them again.
type Messages struct {
	pieces Table[Piece]
	kept   bool // by this process; it is not shared with the next one
}

// Message is a request or a flush of the session with a rank.
type Message struct {
	Rank wire.Rank
	Tid  wire.Tid
	By   Program // zero for a flush
	Body wire.Message
}

// Saved names the pieces of one Message.
type Saved []*Piece

// Keep says whether this process is to keep its messages here, and with them its Buffers and Unflushed.
func (t *Messages) Keep(on bool) { t.kept = on }

// KeepsMessages reports whether this process keeps its messages. s may be nil.
func (s *State) KeepsMessages() bool { return s != nil && s.Messages.kept }

// Add stores a message. If the process dies meanwhile, All leaves that message out.
func (t *Messages) Add(m Message) (saved Saved, err error) {
	var room [4 * pieceBytes]byte
	rest, err := wire.Append(room[:0], m.Body)
	if err != nil {
		return nil, err
	}
	p := Piece{Tid: m.Tid, Rank: m.Rank, By: m.By, Type: m.Body.WireType(), Size: uint32(len(rest))}
	for len(rest) > 0 {
		n := copy(p.Data[:], rest)
		saved = append(saved, t.pieces.Add(p))
		rest = rest[n:]
		p.Offset += uint32(n)
	}
	return saved, nil
}

// Remove deletes a message.
func (t *Messages) Remove(saved Saved) {
	for _, p := range saved {
		t.pieces.Remove(p)
	}
}

// Clear deletes all messages.
func (t *Messages) Clear() error { return t.pieces.Clear() }

// All lists the messages that have all their pieces, by rank and tid.
func (t *Messages) All() (list []Message, err error) {
	pieces := t.pieces.All()
	slices.SortFunc(pieces, func(a, b *Piece) int {
		return cmp.Or(cmp.Compare(a.Rank, b.Rank), cmp.Compare(a.Tid, b.Tid), cmp.Compare(a.Offset, b.Offset))
	})
	var encoded []byte
	for i, p := range pieces {
		if i == 0 || p.Rank != pieces[i-1].Rank || p.Tid != pieces[i-1].Tid {
			encoded = nil
		}
		if int(p.Offset) != len(encoded) {
			continue
		}
		encoded = append(encoded, p.Data[:min(p.Size-p.Offset, pieceBytes)]...)
		if len(encoded) < int(p.Size) {
			continue
		}
		body, err := wire.Decode(p.Type, encoded)
		if err != nil {
			return nil, fmt.Errorf("message %d for rank %d in the mount's state: %w", p.Tid, p.Rank, err)
		}
		list = append(list, Message{Rank: p.Rank, Tid: p.Tid, By: p.By, Body: body})
	}
	return list, nil
}
