package mds

import (
	"fmt"
	"testing"

	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/wire"
)

// A file handle in a mount of a sub-directory: what it names may have gone to another rank with the directories above it, so that
// nobody knows the whole way up. It is found all the same, and what lies outside is stale, whichever rank is asked.
func TestHandlesBelowAMountOverRanks(t *testing.T) {
	for seed := int64(1); seed <= 20; seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			rk := newRanks(t, seed, 3)
			u := rk.user()
			top, other := u.mkdir(root, "top"), u.mkdir(root, "other")
			a := u.mkdir(top, "a")
			b := u.mkdir(a, "b")
			c := u.mkdir(b, "c")
			f, out := u.create(c, "f"), u.create(other, "out")
			twice := u.create(other, "twice")
			for _, p := range []struct {
				dir wire.Ino
				to  int
			}{{a, 1}, {b, 2}, {c, 0}, {other, 1}} {
				if rep := u.pin(p.dir, p.to); rep.Errno != 0 {
					t.Fatalf("pin %v to %d: errno %d", p.dir, p.to, rep.Errno)
				}
			}
			u.must(&wire.Request{Op: wire.OpLink, Ino: b, Name: "twice", Other: twice})
			rk.rest()
			if seed%2 == 0 { // a rank that knows nothing but what its journal and the index say
				rk.w[rk.rng.Intn(3)].crash()
				rk.rest()
			}
			find := func(ino, in wire.Ino, there bool) {
				t.Helper()
				for n := range rk.w {
					v := rk.user()
					v.at[ino] = wire.Rank(n)
					rep := v.ask(&wire.Request{Op: wire.OpLookup, Ino: ino, Name: ".", Other: in})
					if there && (rep.Errno != 0 || rep.Target == nil || rep.Target.Ino != ino) || !there && errno.Code(rep.Errno) != eSTALE {
						t.Errorf("%v below %v, asked of mds.%d: errno %d, want found %v", ino, in, n, rep.Errno, there)
					}
				}
			}
			for _, ino := range []wire.Ino{top, a, b, c, f, twice} {
				find(ino, top, true)
			}
			for _, ino := range []wire.Ino{other, out} {
				find(ino, top, false)
			}
			find(twice, other, true)
			find(f, b, true)
			find(f, other, false)
			find(a, b, false)
			if rep := u.ask(&wire.Request{Op: wire.OpLookup, Ino: a, Name: "..", Other: a}); errno.Code(rep.Errno) != eSTALE {
				t.Errorf("above the root of a mount: %+v", rep)
			}
			for _, p := range []struct{ dir, up wire.Ino }{{b, a}, {c, b}, {a, top}} {
				rep := rk.user().must(&wire.Request{Op: wire.OpLookup, Ino: p.dir, Name: "..", Other: top})
				if rep.Far == nil && rep.Target.Ino != p.up || rep.Far != nil && rep.Far.Ino != p.up {
					t.Errorf("above %v is %+v", p.dir, rep)
				}
			}
		})
	}
}
