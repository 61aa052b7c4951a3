package mon

import (
	"bytes"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

// Apply itself checks I7 for each epoch. Followers get the deltas of both protocol levels.
func TestRandomBatchesKeepTheRulesAndTheOldMap(t *testing.T) {
	accepted := 0
	for seed := range uint64(10) {
		rng, s := rand.New(rand.NewPCG(seed, 6)), bootstrapped(t)
		s.Policy = &Policy{}
		var history clustermap.History
		followers := map[wire.Level]*clustermap.OSDMap{wire.Level2: s.OSD, wire.Level3: s.OSD}
		for range 300 {
			old, before, batch := s, s.OSD.Encode(), &Batch{}
			c := releasedChange(rng, s.OSD)
			for ; passOf(s, c) != notBatched; c = releasedChange(rng, s.OSD) {
				batch.Records = append(batch.Records, EncodeChange(c))
			}
			for _, c := range []Change{batch, c} {
				next, err := s.Apply(c)
				if c == batch && (err != nil || next.OSD.Epoch > s.OSD.Epoch+1) {
					t.Fatalf("seed %d: epoch %d follows %d: %v", seed, next.OSD.Epoch, s.OSD.Epoch, err)
				}
				if next.OSD != s.OSD {
					history.Add(next.OSD.ChangesSince(s.OSD))
					accepted++
				}
				s = next
			}
			if err := s.OSD.Check(); err != nil || !bytes.Equal(old.OSD.Encode(), before) {
				t.Fatalf("seed %d: the old map has changed, or the new one is invalid: %v", seed, err)
			}
			for _, pg := range s.OSD.PGIDs() {
				if at := s.OSD.Wanted(pg); !apart(s.OSD, at) {
					t.Fatalf("seed %d: pg %v is wanted at %v", seed, pg, at)
				}
			}
			level := wire.Level2 + wire.Level(rng.IntN(2))
			changes, _ := history.Between(followers[level].Epoch, s.OSD.Epoch)
			m, err := followers[level].ApplyDelta(s.OSD.EncodeChanges(changes, level))
			followers[level] = m
			if err != nil || !m.Equal(s.OSD) {
				t.Fatalf("seed %d: a follower of level %d has another map: %v", seed, level, err)
			}
		}
	}
	if accepted < 2000 {
		t.Errorf("only %d epochs", accepted)
	}
}

func TestEachChangeOfABatchGetsItsOwnAnswer(t *testing.T) {
	g := racked(t, true, "", "", "")
	epoch, thief := g.s.OSD.Epoch, bootOf(5, 1, 1)
	thief.UUID = store(0, 1)
	g.held, g.sent = true, nil
	g.boot(0, 1, 2) // in Raft, while the others gather
	g.boot(1, 1, 2)
	g.step(Message{Msg: &thief.OSDBoot})
	g.boot(2, 1, 2)
	g.held = false
	g.commit()
	var errnos []uint32
	for _, s := range g.sent {
		errnos = append(errnos, s.Msg.(*wire.OSDBooted).Errno)
	}
	if g.s.OSD.Epoch != epoch+2 || len(errnos) != 4 || errnos[2] != EEXIST || errnos[0]+errnos[1]+errnos[3] != 0 {
		t.Errorf("%d epochs with errnos %v", g.s.OSD.Epoch-epoch, errnos)
	}
}

func TestUpgradedMonitorsProposeNothingNewUntilFinalized(t *testing.T) {
	g := racked(t, false, "", "", "", "")
	for _, finalized := range []bool{false, true} {
		g.held = true
		for id := range 3 {
			g.step(Gone{From: ConnID(100 + id)})
			g.boot(id, 1, int(g.s.OSD.Epoch))
		}
		g.held = false
		g.commit()
		if g.did("changes of OSDs and PGs") != finalized {
			t.Errorf("finalized is %v, and the log has %s", finalized, strings.Join(g.log, "; "))
		}
		g.run("mon finalize")
	}
}

// A learner that never finishes must not keep the others from restoring redundancy.
func TestHeldPromotionsLeaveInTime(t *testing.T) {
	c := newSite(t, 5, 1024)
	c.l.set.BalanceWait = 0
	for id := range wire.OSDID(5 * disksPerHost) {
		c.busy[id] = 1 << 60
	}
	for id := range wire.OSDID(disksPerHost) {
		c.dead[id] = true
		c.step(Message{Msg: &wire.OSDStopping{ID: id, Instance: c.s.OSD.OSDs[id].Instance}})
	}
	for len(c.filled) == 0 || c.now-c.changed < 5*second {
		c.advance()
	}
	pg := c.l.pgs().filling.sorted()[0]
	c.filled[pg][c.s.OSD.PGs[pg].Learners[0].ID] = c.now
	for start := c.now; len(c.s.OSD.PGs[pg].Learners) > 0; c.advance() {
		if c.now-start > maxHoldDegraded+60*second {
			t.Fatal("the learner was not added")
		}
	}
}
