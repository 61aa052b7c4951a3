package quota

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/capstan-fs/capstan/internal/testkit/property"
	"github.com/capstan-fs/capstan/wire"
)

func bytes(n uint64) wire.QuotaAmount { return wire.QuotaAmount{Bytes: n} }

// Clients write and delete in any order. A write must be refused exactly if it does not fit.
func TestWritesAreRefusedExactlyAtTheLimit(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		limit := rapid.Uint64Range(1, 200<<20).Draw(t, "limit")
		l := ledger{holders: map[uint64]holding{}}
		var used uint64
		var allowance [12]uint64
		for range 300 {
			client := rapid.Uint64Range(0, 11).Draw(t, "client")
			n := rapid.Uint64Range(1, limit/10+1).Draw(t, "bytes")
			if rapid.IntRange(0, 9).Draw(t, "kind") == 9 {
				used -= min(n, used)
				continue
			}
			grant, v := wire.QuotaAmount{}, granted
			if allowance[client] < n {
				grant, v = l.grant(client, bytes(n), false)
			}
			if v == undecided {
				l.recall()
				for _, s := range l.awaited() {
					allowance[s] = 0
					l.release(s, holding{})
				}
				l.begin(bytes(limit), bytes(used))
				grant, v = l.grant(client, bytes(n), true)
			}
			if fits := used+n <= limit; fits != (v == granted) || !fits && v != exceeded {
				t.Fatalf("%d bytes with %d of %d used: verdict %d", n, used, limit, v)
			}
			if v == granted {
				allowance[client] += grant.Bytes - n
				used += n
			}
		}
	})
}

func TestReleaseAccountsForWhatRanksDoNotCount(t *testing.T) {
	for need, want := range map[uint64]verdict{40: granted, 41: uncertain, 70: uncertain, 71: exceeded} {
		l := ledger{holders: map[uint64]holding{1: {}}}
		l.recall()
		l.release(1, holding{busy: bytes(30), unlinked: bytes(20)})
		l.release(9, holding{unlinked: bytes(100)}) // it was not asked
		l.begin(bytes(100), bytes(10))
		if _, got := l.grant(2, bytes(need), true); got != want {
			t.Errorf("%d bytes: verdict %d, want %d", need, got, want)
		}
	}
}

func TestRoundLeavesHalfForASuccessor(t *testing.T) {
	l := ledger{holders: map[uint64]holding{}}
	l.begin(bytes(1<<30), bytes(0))
	var total uint64
	for client := range uint64(500) {
		grant, _ := l.grant(client, bytes(1), false)
		total += grant.Bytes
	}
	if total != 1<<29 {
		t.Errorf("one round granted %d bytes, want %d", total, 1<<29)
	}
}

func TestDescribingARecallVisitsEachHolderOnce(t *testing.T) {
	const holders = 1000
	l := ledger{holders: map[uint64]holding{}}
	for session := range uint64(holders) {
		l.join(session)
	}
	l.recall()
	for session := range uint64(holders) {
		if session%100 != 99 {
			l.release(session, holding{})
		}
	}
	for range 2 {
		if first := l.firstAwaited(3); !slices.Equal(first, []uint64{99, 199, 299}) {
			t.Errorf("the recall waits for %v", first)
		}
	}
	if want := holders - 297; len(l.asked) != want {
		t.Errorf("the ledger has %d sessions left to visit, want %d", len(l.asked), want)
	}
}
