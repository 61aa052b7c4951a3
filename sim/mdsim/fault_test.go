package mdsim

import (
	"testing"

	"github.com/capstan-fs/capstan/internal/base/wrong"
	"github.com/capstan-fs/capstan/internal/testkit/seeds"
	"github.com/capstan-fs/capstan/mds"
)

// TestSeededFaultsAreCaught shows that the checkers see, and that the runs reach the places where each rule is
// needed: each fault switches one rule off, and the seed named here must find it, and pass without it. When the
// code has moved it, a search finds another one, which `make sim-seeds` writes into this table.
func TestSeededFaultsAreCaught(t *testing.T) {
	limit, from := number(t, "CAPSTAN_SIM_SEEDS", 600), seeds.First(t)
	for _, c := range []struct {
		name  string
		fault mds.Fault
		seed  uint64
		class string
		wrong wrong.Set
	}{
		{"answers do not wait for the journal", mds.FaultNoStamps, 2, "crash", 0},
		{"words to ranks do not wait for the journal", mds.FaultPeerUnstamp, 3, "pins", 0},
		{"answers to a REVOKE are not waited for", mds.FaultRevokeIdle, 2, "names", 0},
		{"done requests forgotten by a replay", mds.FaultDoneLost, 4, "crash", 0},
		{"inode numbers forgotten by a replay", mds.FaultInosLost, 1, "crash", 0},
		{"given inode numbers ignored", mds.FaultGivenIgnored, 4, "crash", 0},
		{"reads without a barrier", mds.FaultNoBarrier, 42, "deposed", 0},
		{"served before the exporter has decided", mds.FaultServePending, 3, "pins", 0},
		{"an undecided hand-over is not asked about", mds.FaultNoAsk, 20, "pins", 0},
		{"the head of a segment lacks the moves", mds.FaultHeadNoMoves, 1, "pins", 0},
		{"index lines forgotten", mds.FaultNoIndex, 2, "pins", 0},
		{"leases stay at a hand-over", mds.FaultLeasesStay, 8, "pins", 0},
		{"the journal of a hand-over goes on", mds.FaultOldJournal, 53, "pins", 0},
		{"open files purged by an importer", mds.FaultNoGuests, 35, "open", 0},
		{"decided before all have prepared", mds.FaultDecideEarly, 1, "names", 0},
		{"who has prepared is not told that it is over", mds.FaultAbortUntold, 3, "names", 0},
		{"a part in doubt is taken for not decided", mds.FaultResolveGuess, 8, "names", 0},
		{"a promised name is given away", mds.FaultPromiseFree, 3, "names", 0},
		{"the head of a segment lacks promises and decisions", mds.FaultHeadNoParts, 31, "names", 0},
		{"a part is done again after a crash", mds.FaultPartTwice, 1, "names", 0},
		{"a name that changes its rank counts twice", mds.FaultLinkTwice, 1, "names", 0},
		{"names change while clients trust all of them", mds.FaultCopyAlone, 7, "busy", 0},
		{"a rank changes names whatever its copy says", mds.FaultCopyIgnored, 7, "busy", 0},
		{"counts of other ranks are old", mds.FaultCopyOldSums, 5, "busy", 0},
		{"a word about a copy that is over counts", mds.FaultCopyFormer, 2, "parts", 0},
		{"clients do not know that other ranks have names", mds.FaultCopyUntold, 156, "busy", 0},
		{"a read of sums asks no other rank", mds.FaultSumsAlone, 3, "sums", 0},
		{"a directory changes while other ranks trust what they know of it", mds.FaultReplicaStays, 5, "pins", 0},
		{"a region is granted while another client has it", mds.FaultRegionEarly, 1, "regions", 0},
		{"a directory is delegated while others cache its entries", mds.FaultDelegateShared, 12, "delegated", 0},
		{"a read of sums recalls no delegation", mds.FaultAsyncUncounted, 184, "delegated", 0},
		{"caps are borrowed outside the zones of a loan", mds.FaultLoanUnzoned, 19, "reads", 0},
		{"file locks forgotten by a restart", 0, 4, "locks", wrong.Of(wrong.LockLostOnRestart)},
		{"waiters for file locks forgotten by a restart", 0, 1, "locks", wrong.Of(wrong.WaiterLostOnRestart)},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			o := Options{Seed: c.seed, Class: c.class, Faults: c.fault, Wrong: c.wrong, Loans: c.class == readsClass.name}
			if err := Run(o); err != nil {
				t.Logf("caught by seed %d of %s: %.300v", c.seed, c.name, err)
				if o.Faults, o.Wrong = 0, 0; Run(o) != nil {
					t.Errorf("but seed %d fails without the fault too", c.seed)
				}
				return
			}
			for o.Seed = from; o.Seed < from+limit; o.Seed++ {
				sound := o
				sound.Faults, sound.Wrong = 0, 0
				if err := Run(o); err != nil && Run(sound) == nil { // else it found something else
					t.Logf("now caught by seed %d of %s: %.300v", o.Seed, c.name, err)
					pinSeed(t, c.name, o.Seed)
					return
				}
			}
			t.Errorf("not caught by seeds %d to %d", from, from+limit-1)
		})
	}
}
