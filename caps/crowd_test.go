package caps

import (
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/internal/testkit/seeds"
)

// ungrouped returns a copy of l that answers each question by visiting all records.
func ungrouped(l *Ledger) *Ledger {
	plain := &Ledger{Loner: l.Loner}
	for _, r := range l.All() {
		dup := *r
		dup.group = nil
		plain.recs = append(plain.recs, &dup)
	}
	return plain
}

func TestGroupsAnswerAsAllRecordsWould(t *testing.T) {
	const writer = Pin | FileWr | FileBuffer
	rng := seeds.Rand(t)
	for round := range 60 {
		// With two sets of bits, the groups outgrow their samples.
		sets := []Bits{Pin, AllShared, Pin | FileRd, Pin | FileWr, writer, writer | FileExcl}
		rng.Shuffle(len(sets), func(i, j int) { sets[i], sets[j] = sets[j], sets[i] })
		l, clients := &Ledger{}, 3+round%60
		for now := range int64(400) {
			client, bits := uint64(1+rng.IntN(clients)), sets[rng.IntN(2)]
			r := l.Get(client)
			if r == nil {
				r = &Record{Client: client}
				l.Put(r)
			}
			switch rng.IntN(12) {
			case 0:
				l.Remove(client)
			case 1:
				r.Tell(bits, now)
			case 2:
				r.Answer(r.Seq, r.Pending)
			case 3:
				r.Seize(bits &^ Pin)
			case 4:
				r.Stale = rng.IntN(4) == 0
				l.Note(r)
			case 5:
				l.SetLoner(client, now)
			case 6:
				r.Show(bits)
			default:
				r.Wanted = bits
				l.Note(r)
				l.Ask(client)
			}
			compareWithAllRecords(t, l, client, now)
		}
	}
}

func compareWithAllRecords(t *testing.T, l *Ledger, but uint64, now int64) {
	t.Helper()
	type answers struct {
		issued, sought, othersIssued, othersWanted Bits
		turns, exclusive                           bool
		next                                       uint64
	}
	ask := func(l *Ledger) answers {
		a := answers{othersIssued: l.Issued(but), othersWanted: l.Wanted(but), turns: l.Turns(), exclusive: l.Exclusive() == nil}
		a.issued, a.sought = l.Bounds()
		l.Ideal(false, now, LonerTimes{Linger: 5, Quantum: 2})
		if next := l.firstAsker(but); next != nil {
			a.next = next.Client
		}
		return a
	}
	if want, got := ask(ungrouped(l)), ask(l); got != want {
		t.Fatalf("%v: the groups answer %+v, and all records %+v", l.All(), got, want)
	}
	if i := slices.IndexFunc(l.All(), func(r *Record) bool { return !l.Covers(r) }); i >= 0 {
		t.Fatalf("%v is in a wrong group", l.All()[i])
	}
}

func TestSampleDoesNotGrowWithTheClients(t *testing.T) {
	var l Ledger
	for client := range uint64(1000) {
		r := &Record{Client: 1 + client, Wanted: FileWr}
		l.Put(r)
		l.Ask(r.Client)
		if client%2 == 0 {
			r.Show(FileWr)
		}
	}
	if n := len(l.Sample()); n != 2*sampled {
		t.Errorf("caps in two states have a sample of %d", n)
	}
}
