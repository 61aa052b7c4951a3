package wire

import (
	"testing"
)

func TestTicketWordsDifferBySnapshot(t *testing.T) {
	const key KeyID = 1_798_000_000_123_456 // microseconds since 1970
	seen := map[uint64]bool{}
	for snap := range SnapID(1000) {
		word, fits := key.TicketWord(snap)
		if !fits || seen[word] || !key.OwnsTicketWord(word) || (key + 1).OwnsTicketWord(word) {
			t.Fatalf("snapshot %d has the word %#x", snap, word)
		}
		seen[word] = true
	}
	if _, fits := key.TicketWord(1 << 36); fits {
		t.Error("an id that overflows the word is accepted")
	}
}
