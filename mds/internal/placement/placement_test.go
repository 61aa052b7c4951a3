package placement

import (
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

// A further rank takes its share from all others alike, and nothing moves between those.
func TestTheHashIsConsistent(t *testing.T) {
	const n = 20000
	for ranks := uint32(1); ranks < 9; ranks++ {
		got := 0
		for i := range wire.Ino(n) {
			a, b := RankFor(1<<40+i, ranks), RankFor(1<<40+i, ranks+1)
			switch {
			case b == wire.Rank(ranks):
				got++
			case a != b:
				t.Fatalf("%d goes from %d to %d", i, a, b)
			}
		}
		if want := n / int(ranks+1); got < want*9/10 || got > want*11/10 {
			t.Errorf("rank %d gets %d of %d", ranks, got, n)
		}
	}
}

func TestOneMigrationAtATime(t *testing.T) {
	var q Queue
	log := ""
	run := func(now int64, want string) {
		t.Helper()
		q.Run(now, func(d Dentry) {
			log += d.Name
			q.Begin(7, now)
			q.Requested(d, 2)
		}, func(wire.Ino) { log += "scan" })
		if log != want {
			t.Fatalf("did %q, want %q", log, want)
		}
	}
	q.ScanAt(1, 10*TimeoutNs)
	q.ScanAt(1, 1)
	q.Defer(Dentry{1, "b"})
	q.Add(Dentry{1, "a"})
	run(1, "a")
	q.RetryDeferred()
	q.End(8)
	q.PeerUp(3)
	run(1, "a")
	q.PeerUp(2)
	run(1, "aa")
	run(q.Deadline(1), "aab")
	q.End(7)
	run(2*TimeoutNs, "aabscan")
}
