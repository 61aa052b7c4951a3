package mon

import (
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/crush"
	"github.com/capstan-fs/capstan/wire"
)

// releasedChange draws a change that version 0.2.0 knows.
func releasedChange(rng *rand.Rand, m *clustermap.OSDMap) Change {
	id := rng.IntN(12)
	o, pg := m.OSDs[wire.OSDID(id)], wire.PGID{Pool: 1 + rng.Uint32N(3), Num: rng.Uint32N(8)}
	cfg := m.PGs[pg]
	exception := func() crush.Exception {
		pg.Num = rng.Uint32N(8)
		from := append(m.Wanted(pg), 0)
		return crush.Exception{X: clustermap.PlaceX(pg), From: int32(from[rng.IntN(len(from))]), To: rng.Int32N(12)}
	}
	switch rng.IntN(20) {
	case 0, 1, 2:
		b := bootOf(id, 1+rng.IntN(20)/19, 1+rng.IntN(1000))
		b.Host, b.Rack = fmt.Sprint("h", id/2), []string{"", "r1", "r2"}[rng.IntN(3)]
		return b
	case 3:
		return &OSDDown{ID: o.ID, Instance: o.Instance}
	case 4:
		return &OSDPlace{ID: o.ID, In: rng.IntN(4) > 0, Reweight: crush.One >> rng.IntN(2)}
	case 5:
		return &OSDCrush{ID: o.ID, Host: fmt.Sprint("h", rng.IntN(6)), Zone: []string{"", "z"}[rng.IntN(2)], Weight: rng.Int64N(2 * crush.One)}
	case 6, 7:
		return &Except{Off: []crush.Exception{exception()}, On: []crush.Exception{exception(), exception(), exception()}}
	case 8:
		return []Change{&PGCreate{Pool: pg.Pool}, &OSDRemove{ID: o.ID}, &PoolSet{Name: "data", Size: 2 + id%2, MinSize: 1 + rng.IntN(2)},
			&PoolCreate{Name: "p", Size: 2, MinSize: 1, PGNum: 2, Rule: RuleName}, &PoolRemove{Name: "p", ID: m.LastGone + 1},
			&PoolSplit{Name: "p", PGNum: 3}, &Block{Instance: o.Instance, Clean: id%2 == 0}, &Unblock{Instances: []wire.Instance{o.Instance}}}[rng.IntN(8)]
	case 9, 10, 11:
		at := PGAt{PG: pg, Interval: cfg.Interval}
		return &PGDrop{Member: append(cfg.InSync[:len(cfg.InSync):len(cfg.InSync)], mb(id, 1))[rng.IntN(len(cfg.InSync)+1)], Surplus: id%2 == 0, PGs: []PGAt{at, at}}
	}
	c := &PGCAS{PGCAS: wire.PGCAS{PG: pg, Interval: cfg.Interval, From: cfg.Primary, Instance: m.OSDs[cfg.Primary].Instance, AddMembers: cfg.Learners, MovePrimary: true}}
	for _, up := range m.UpSet(pg) {
		if learner := member(m, up); !cfg.Has(learner) && !cfg.HasLearner(learner) {
			c.AddLearners = append(c.AddLearners, learner)
		}
	}
	return c
}

// Monitors of two releases apply one log during an upgrade, and OSDs of both place its PGs. The
// digest of every map and up set is the one that version 0.2.0 gives for this test.
func TestReleasedChangesGiveTheReleasedMaps(t *testing.T) {
	digest := sha256.New()
	for seed := range uint64(8) {
		rng, s := rand.New(rand.NewPCG(seed, 5)), bootstrapped(t)
		for range 1500 {
			s, _ = s.Apply(releasedChange(rng, s.OSD)) // a refusal leaves the state as it is
			digest.Write(s.OSD.Encode())
			for _, pg := range s.OSD.PGIDs() {
				digest.Write(fmt.Append(nil, s.OSD.Wanted(pg)))
			}
		}
	}
	if got, want := fmt.Sprintf("%x", digest.Sum(nil)[:12]), "7881249bd799c798b210b2cb"; got != want {
		t.Errorf("the digest is %s, want %s", got, want)
	}
}
