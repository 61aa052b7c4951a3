package balancer

import (
	"fmt"
	"hash/fnv"
	"path"
	"strconv"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

// report reads what ranks say: a line for each, its load (and what of it changes something, else all), then its directories with
// theirs.
//
//	0 .95 /a=.6 /a/b=.5,30000 /c=.2,pinned /d=.1,own /e=.1,users12
func report(t *testing.T, text string) (ranks []Rank) {
	t.Helper()
	for _, line := range strings.Split(strings.TrimSpace(text), "\n") {
		w := strings.Fields(line)
		load, changes, some := strings.Cut(w[1], "/")
		if !some {
			changes = load
		}
		r := Rank{Rank: wire.Rank(num(t, w[0])), Load: num(t, load), Changes: num(t, changes)}
		ups := map[string]wire.Ino{}
		for _, f := range w[2:] {
			name, rest, _ := strings.Cut(f, "=")
			d := Dir{Ino: inoOf(name), Up: ups[path.Dir(name)], Path: name, Names: 100}
			for i, x := range strings.Split(rest, ",") {
				switch {
				case i == 0:
					d.Load = num(t, x)
				case x == "read":
					d.Reads = d.Load
				case x == "writers":
					d.SeveralWriters = true
				case x == "entangled":
					d.Stays, d.Entangled = x, true
				case x == "own":
					d.Own = d.Load
				case strings.HasPrefix(x, "users"): // who change names of its own
					d.Own, d.Users = d.Load, int(num(t, x[5:]))
				case x[0] >= '0' && x[0] <= '9':
					d.Names = uint64(num(t, x))
				default:
					d.Stays = x
				}
			}
			ups[name] = d.Ino
			r.Dirs = append(r.Dirs, d)
		}
		ranks = append(ranks, r)
	}
	return ranks
}

func inoOf(name string) wire.Ino {
	h := fnv.New32()
	h.Write([]byte(name))
	return wire.Ino(h.Sum32())
}

func num(t *testing.T, s string) float64 {
	t.Helper()
	x, err := strconv.ParseFloat(s, 64)
	if err != nil {
		t.Fatal(err)
	}
	return x
}

// play lets a balancer see the same load for so many looks and says what it does of it.
func play(t *testing.T, b *Balancer, from, looks int, text string) (moves []Move) {
	for i := range looks {
		moves = append(moves, b.Look(Time{Mono: int64(from+i) * 10e9}, report(t, text), "")...)
	}
	return moves
}

func short(moves []Move) string {
	var out []string
	for _, m := range moves {
		if m.Over != nil {
			out = append(out, fmt.Sprintf("%s>%v", m.Path, m.Over))
			continue
		}
		out = append(out, fmt.Sprintf("%s>%d", m.Path, m.To))
	}
	return strings.Join(out, " ")
}

// Each scene is a load that stays as it is: what is moved, and what a person is told.
func TestPlans(t *testing.T) {
	for _, s := range []struct{ name, ranks, moves, said string }{
		{"two homes on one rank: one goes", `
			0 .96 /home=.95 /home/anna=.5 /home/ben=.45
			1 .02`, "/home/anna>1", "the busiest rank should work 52 % of the time instead of 96 %"},
		{"an even load stays", `
			0 .80 /a=.4 /b=.4
			1 .74 /c=.4 /d=.34`, "", "the load is even enough"},
		{"nobody is busy: idle ranks are no reason", `
			0 .2 /a=.1 /b=.1
			1 0`, "", "no rank is busy: the busiest, 0, works 20 % of the time"},
		{"one directory alone: moved, it would only take the load along", `
			0 .9 /hot=.9,users8
			1 0
			2 .2`, "/hot>[0 1 2]", "the names of one directory should keep 3 ranks busy instead of 1"},
		{"one client alone knows all names, which it would not with several ranks", `
			0 .9 /hot=.9,users1
			1 0
			2 .2`, "", "most of it for the names of /hot alone"},
		{"not more ranks than clients", `
			0 .9 /hot=.9,users2
			1 0
			2 0
			3 0`, "/hot>[0 1]", "keep 2 ranks busy instead of 1"},
		{"one directory, and its rank has time", `
			0 .4 /hot=.4,users8
			1 0`, "", "most of it for the names of /hot alone"},
		{"one directory, and the others are busy, too", `
			0 .95 /hot=.95,users8
			1 .7`, "", "most of it for the names of /hot alone"},
		{"two of five ranks are busy with one each: the idle ones are dealt out", `
			0 .9 /hot=.9,users18
			1 .8 /warm=.8,users12
			2 0
			3 .1
			4 0`, "/hot>[0 2 4] /warm>[1 3]", "names of 2 directories should keep 5 ranks busy instead of 2"},
		{"an uneven tree with a crowd in it: what is more than a fair share is divided, the rest goes whole, all at once", `
			0 1 /p=.7 /p/a=.5,users16 /p/b=.2,users8 /c=.15,users4 /d=.1,users3
			1 0
			2 0
			3 0
			4 0
			5 0
			6 0
			7 0`, "/p/a>[0 1 2 3] /p/b>[4 5] /c>6 /d>7", "the names of 2 directories should keep 6 ranks busy instead of 1, and as a whole 2 go to another one"},
		{"what a divided directory lies in stays, too", `
			0 .9 /p=.5 /p/a=.5,shared /b=.4
			1 0`, "/b>1", ""},
		{"one directory that is pinned", `
			0 .9 /hot=.9,users8,pinned
			1 0`, "", "ranks could have them together, but pinned"},
		{"a pin is a person's word", `
			0 .9 /a=.45,pinned /b=.45,pinned
			1 0`, "", "/a could go, but pinned"},
		{"the other one is not pinned", `
			0 .9 /a=.45,pinned /b=.45
			1 0`, "/b>1", "instead of 90 %"},
		{"of a chain the highest goes", `
			0 .9 /p=.45 /p/q=.45 /p/q/r=.44 /z=.4
			1 0`, "/p>1", ""},
		{"but not with a million names, when a smaller one has the load", `
			0 .9 /p=.45,1000000 /p/q=.45,900000 /p/q/r=.44,300 /z=.3
			1 0`, "/p/q/r>1", ""},
		{"four ranks: three get a part", `
			0 1 /a=.25 /b=.25 /c=.25 /d=.25
			1 0
			2 0
			3 0`, "/a>1 /b>2 /c>3", "25 % of the time instead of 100 %"},
		{"of an uneven tree each gets what fits", `
			0 1 /p=.56 /p/a=.375 /p/b=.185 /q=.19 /q/c=.125 /q/d=.065 /r=.125 /s=.125
			1 0
			2 0
			3 0`, "/p/a>1 /p/b>2 /q>3", "38 % of the time instead of 100 %"},
		{"a rank that is busy all the time gives idle ones more than it shows", `
			0 .8 /a=.2 /b=.15 /c=.15 /d=.1 /e=.1 /f=.1
			1 0
			2 0
			3 0
			4 0
			5 0
			6 0
			7 0`, "/a>1 /b>2 /c>3 /d>4 /e>5", "20 % of the time instead of 80 %"},
		{"one with time to spare gives what it takes to have enough", `
			0 .5 /a=.1 /b=.1 /c=.1 /d=.1 /e=.1
			1 0
			2 0
			3 0
			4 0
			5 0
			6 0
			7 0`, "/a>1 /b>2 /c>3", "20 % of the time instead of 50 %"},
		{"one that cannot give does not keep another from it", `
			0 1 /hot=1,own
			1 .9 /a=.4 /b=.5
			2 0`, "/a>2", "instead of 90 %"},
		{"many small ones add up", `
			0 1 /a=.1 /b=.1 /c=.1 /d=.1 /e=.1 /f=.1 /g=.1 /h=.1 /i=.1 /j=.1
			1 0`, "/a>1 /b>1 /c>1 /d>1 /e>1", "50 %"},
		{"nothing is moved to get a tenth", `
			0 .7 /a=.05 /b=.65,own
			1 .5 /c=.5`, "", "the load is even enough"},
	} {
		t.Run(s.name, func(t *testing.T) {
			b := New(Config{Spread: 2})
			if early := play(t, b, 0, looks-1, s.ranks); len(early) > 0 {
				t.Errorf("moved before the load was steady: %s", short(early))
			}
			got := short(play(t, b, looks-1, 1, s.ranks))
			if said := b.State().Said; got != s.moves || !strings.Contains(said, s.said) {
				t.Errorf("moves %q, want %q; said: %s", got, s.moves, said)
			}
		})
	}
}

// A burst, a rank that is not there and a directory that was moved lately move nothing.
func TestNothingIsMovedInHaste(t *testing.T) {
	const hot, cold = "0 .9 /a=.45 /b=.45\n1 0", "0 .1 /a=.05 /b=.05\n1 0"
	b := New(Config{})
	at := 0
	for range 10 {
		if m := append(play(t, b, at, 2, hot), play(t, b, at+2, 1, cold)...); len(m) > 0 {
			t.Fatalf("a burst moved %s", short(m))
		}
		at += 3
	}
	if m := b.Look(Time{Mono: int64(at) * 10e9}, nil, "rank 1 is failing over"); m != nil || b.State().Said != "rank 1 is failing over" {
		t.Fatalf("%v, %s", m, b.State().Said)
	}
	if m := short(play(t, b, at+1, 3, hot)); m != "/a>1" {
		t.Fatalf("moved %q", m)
	}
	b.Ended(int64(at+4)*10e9, inoOf("/a"), "it is in use")
	if m := short(play(t, b, at+4, 3, hot)); m != "/b>1" {
		t.Fatalf("what is in use was not left alone: moved %q", m)
	}
	b.Ended(int64(at+7)*10e9, inoOf("/b"), "")
	if m := play(t, b, at+8, 5, "0 .45 /a=.45\n1 .45 /b=.45"); len(m) > 0 {
		t.Fatalf("it is well, and now %s", short(m))
	}
	if m := play(t, b, at+13, 10, "0 .02\n1 .9 /b=.45 /z=.45,pinned"); len(m) > 0 {
		t.Fatalf("moved lately, and now %s", short(m))
	}
	if m := short(play(t, b, at+23, looks, "0 .02\n1 .9 /b=.9 /b/c=.45 /b/d=.45")); m != "/b/c>0" {
		t.Fatalf("a moved directory holds what is below it: %q", m)
	}
}

// A plan is measured: it stays when it helped, and is taken back when it did not.
func TestAPlanThatDoesNotHelpIsTakenBack(t *testing.T) {
	const before = "0 1 /a=.5 /b=.5\n1 0"
	for _, s := range []struct{ name, after, back, outcome string }{
		{"it helped", "0 .7 /b=.7\n1 .7 /a=.7", "", "the busiest rank is 50 % less busy than without it (50 % were expected); together the ranks do 1.40 times"},
		{"the other rank has got busy", "0 .2 /b=.2\n1 1 /a=.4 /c=.6", "/a>0", "works 100 % of the time, and would work 60 % without it: it is taken back"},
		{"the rest has grown", "0 1 /b=1\n1 .4 /a=.4", "", "% less busy than without it"},
		{"slower over there", "0 .5 /b=.5\n1 .3 /a=.3", "/a>0", "together the ranks do 80 %"},
		{"two do less than one", "0 .35 /b=.35\n1 .36 /a=.36", "/a>0", "together the ranks do 71 % of what they did before: it is taken back"},
		{"the load has only moved", "0 .01\n1 1 /a=1", "", "it has gained nothing"},
		{"the job has ended", "0 .5 /b=.5\n1 .05 /a=.05", "", "too little to do there now"},
	} {
		t.Run(s.name, func(t *testing.T) {
			b := New(Config{})
			if m := short(play(t, b, 0, 3, before)); m != "/a>1" {
				t.Fatalf("moved %q", m)
			}
			b.Ended(30e9, inoOf("/a"), "")
			back := play(t, b, 4, 4, s.after)
			h := b.State().History
			if short(back) != s.back || !strings.Contains(h[0].Outcome, s.outcome) {
				t.Fatalf("moved back %q, outcome: %s", short(back), h[0].Outcome)
			}
			if s.back == "" {
				return
			}
			b.Ended(80e9, inoOf("/a"), "")
			if m := short(play(t, b, 9, 60, before)); m == "/a>1" {
				t.Errorf("moved again soon after it was taken back")
			}
			if h = b.State().History; h[1].Outcome != "taken back" || h[1].Undoes != 1 {
				t.Errorf("%+v", h[1])
			}
		})
	}
}

// Turned off, it says what it would do and does nothing; on again, it begins anew.
func TestTurnedOffItOnlySays(t *testing.T) {
	const hot = "0 .9 /a=.45 /b=.45\n1 0"
	b := New(Config{Watch: true})
	if m := play(t, b, 0, 5, hot); len(m) > 0 {
		t.Fatalf("moved %s", short(m))
	}
	if s := b.State(); s.Would == nil || short(s.Would.Moves) != "/a>1" || !strings.Contains(s.Said, "with the balancer on, the busiest rank should work 45 %") {
		t.Errorf("%+v", s)
	}
	b.Turn(true)
	if m := short(play(t, b, 5, 1, hot)); m != "/a>1" || b.State().Would != nil {
		t.Fatalf("moved %q", m)
	}
	b.Turn(false)
	b.Ended(61e9, inoOf("/a"), "")
	if m := play(t, b, 7, 20, "0 .9 /b=.9\n1 0"); len(m) > 0 || b.State().History[0].Outcome != "the balancer was turned off" {
		t.Errorf("moved %s; %+v", short(m), b.State())
	}
}

// What was moved to an idle rank and keeps all of it busy there can become several ranks' at once: it stays where it is.
func TestWhatWasMovedMayBeShared(t *testing.T) {
	b := New(Config{Spread: 2})
	if m := short(play(t, b, 0, 3, "0 1 /a=.5,users1 /b=.5,users1\n1 0\n2 0\n3 0")); m != "/a>1" {
		t.Fatalf("moved %q", m)
	}
	b.Ended(30e9, inoOf("/a"), "")
	if m := short(play(t, b, 4, 6, "0 1 /b=1,users9\n1 1 /a=1,users9\n2 0\n3 0")); m != "/b>[0 2] /a>[1 3]" {
		t.Fatalf("then %q", m)
	}
}

// That ranks have a directory together is measured by what they do together.
func TestASpreadThatDoesNotHelpIsTakenBack(t *testing.T) {
	for _, s := range []struct{ name, after, back, outcome string }{
		{"it helped", "0 .9 /hot=.9,own\n1 .9 /hot=.9,own,part", "", "together the ranks do 2.00 times what they did"},
		{"two do less than one", "0 .35 /hot=.35,own\n1 .35", "/hot>[0]", "together the ranks do 78 % of what they did before: it is taken back"},
		{"more is asked for, and less is made", "0 .9/.4 /hot=.9,own\n1 .9/.4 /hot=.9,own,part", "/hot>[0]", "together the ranks do 89 % of what they did before: it is taken back"},
		{"the job has ended", "0 .05 /hot=.05,own\n1 .05", "", "too little to do there now"},
	} {
		t.Run(s.name, func(t *testing.T) {
			b := New(Config{Spread: 2})
			if m := short(play(t, b, 0, 3, "0 .9 /hot=.9,users8\n1 0")); m != "/hot>[0 1]" {
				t.Fatalf("moved %q", m)
			}
			b.Ended(30e9, inoOf("/hot"), "")
			back := play(t, b, 4, 4, s.after)
			if h := b.State().History; short(back) != s.back || !strings.Contains(h[0].Outcome, s.outcome) {
				t.Fatalf("moved back %q, outcome: %s", short(back), h[0].Outcome)
			}
			if s.back == "" {
				return
			}
			b.Ended(80e9, inoOf("/hot"), "")
			if m := short(play(t, b, 9, 50, "0 .9 /hot=.9,users8\n1 0")); m != "" {
				t.Errorf("done again soon after it was taken back: %s", m)
			}
		})
	}
}
