package osdsim

import (
	"fmt"
	"os"
	"strconv"
	"testing"

	"github.com/capstan-fs/capstan/internal/testkit/seeds"
	"github.com/capstan-fs/capstan/osd"
)

// number reads an environment variable.
func number(t *testing.T, name string, def uint64) uint64 {
	s := os.Getenv(name)
	if s == "" {
		return def
	}
	v, err := strconv.ParseUint(s, 10, 64)
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	return v
}

// TestFaultsNeverBreakPromises is the point of the package: make sim plays 200 000 seeds. With one and -v it prints the run.
// CAPSTAN_SIM_SEEDS plays so many, from CAPSTAN_SEED on; CAPSTAN_SIM_CLASS leaves one class of them.
func TestFaultsNeverBreakPromises(t *testing.T) {
	def := uint64(30 * len(classes))
	if os.Getenv("CAPSTAN_SIM_LONG") != "" { // make sim
		def = 200_000
	}
	if raceEnabled { // the same code, several times slower; the point of -race is elsewhere
		def = uint64(3 * len(classes))
	}
	class := os.Getenv("CAPSTAN_SIM_CLASS")
	from, n := seeds.First(t), number(t, "CAPSTAN_SIM_SEEDS", def)
	if n == 1 {
		o := seedOptions(from, class)
		if testing.Verbose() {
			o.Verbose = t.Logf
		}
		if err := Run(o); err != nil {
			t.Fatalf("seed %d: %v", from, err)
		}
		return
	}
	play(t, from, n, class).tell(t)
}

// TestSeededFaultsAreCaught shows that the checkers see, and that the runs reach the places
// where each rule is needed: each fault switches one rule off, and seeds drawn exactly as
// above must find it.
//
// Two of the list of reference §11 are faults of the monitors; those are acted out in mon.go.
// That an OSD alone ignores uuids (osd.FaultUUIDIgnored) breaks nothing while the monitors
// heed them, so it is no claim of this test: an OSD acts only under a map with its own boot,
// and from that change on (M4) its id stands in an S with another uuid only where the other
// store was the last member. There no primary exists (M2: none of S is up), nobody sends
// anything, and the OSD, taking itself for a member, waits as it would without the fault.
func TestSeededFaultsAreCaught(t *testing.T) {
	limit := number(t, "CAPSTAN_SIM_SEEDS", 100*uint64(len(classes)))
	from := seeds.First(t)
	for _, c := range []struct {
		name  string
		fault osd.Fault
		mon   MonFault
		seed  uint64 // the first that finds it; found anew by search when it no longer does
		class string // of the runs
	}{
		{"answered before the members have it", osd.FaultEarlyAck, 0, 1, "lease"},
		{"logs are not reconciled", osd.FaultNoRecon, 0, 9, "cut"},
		{"ack of another interval counted", osd.FaultAckAnyInterval, 0, 5, "lease"},
		{"lease not waited for", osd.FaultNoLeaseWait, 0, 3, "lease"},
		{"lease of one member only", osd.FaultOneLease, 0, 964, "lease"},
		{"read past an uncommitted entry", osd.FaultReadUncommitted, 0, 3, "lease"},
		{"cut not atomic", osd.FaultCutNotAtomic, 0, 222, "cut"},
		{"addition without pending", osd.FaultNoPending, 0, 35, "addition"},
		{"damage written over and acknowledged", osd.FaultAckDamaged, 0, 1, "rot"},
		{"healed with an older copy", osd.FaultHealStale, 0, 1, "rot"},
		{"unreadable pairs left out of a copy", osd.FaultOmapForgotten, 0, 1, "rot"},
		{"bytes fetched when others are there", osd.FaultFetchTorn, 0, 3, "fetched"},
		{"unfinished copy filled by log", osd.FaultLogOfUnfilled, 0, 1, "small"},
		{"divergent tail not cut by log", osd.FaultLogNoCut, 0, 40, "return"},
		{"dedup lost in copy", osd.FaultNoDedupCopy, 0, 24, "fence"},
		{"barrier ignored", osd.FaultNoBarrier, 0, 5, "fence"},
		{"member reads without a lease", osd.FaultMemberNoLease, 0, 20, "members"},
		{"member reads past an uncommitted entry", osd.FaultMemberUncommitted, 0, 2, "members"},
		{"commits before a dropped member's lease ends", osd.FaultNoDropWait, 0, 20, "members"},
		{"split without dedup tables", osd.FaultSplitNoDedup, 0, 2, "split"},
		{"split not atomic", osd.FaultSplitNotAtomic, 0, 1, "split"},
		{"lease forgotten by a split", osd.FaultSplitNoLease, 0, 6, "split"},
		{"read leases forgotten by a split", osd.FaultSplitNoLent, 0, 449, "split"},
		{"operations on what a split took away", osd.FaultSplitUnchecked, 0, 2, "split"},
		{"entries not applied to an object in parts", osd.FaultPartsAside, 0, 6, "large"},
		{"complete with the last part", osd.FaultPartsEarly, 0, 219, "large"},
		{"members take what they have no room for", osd.FaultNoRoom, 0, 2, "full"},
		{"copy sent although written since", osd.FaultStaleCopy, 0, 34, "disk"},
		{"objects scrubbed while written", osd.FaultScrubWritten, 0, 5, "fence"},
		{"uuid ignored", osd.FaultUUIDIgnored, MonIgnoresUUID, 4, "small"},
		{"last member dropped", 0, MonDropsLast, 1, "lease"},
		{"many down and dropped", 0, MonDropsTooMany, 2, "small"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			// The known seed first: a search for the rarest takes half a minute.
			if err := Run(Options{Seed: c.seed, Class: c.class, Faults: c.fault, MonFaults: c.mon}); err != nil {
				t.Logf("caught by seed %d: %.200v", c.seed, err)
				if err := Run(Options{Seed: c.seed, Class: c.class}); err != nil {
					t.Errorf("but seed %d fails without the fault too: %v", c.seed, err)
				}
				return
			}
			for s := from; s < from+limit; s++ {
				if err := Run(Options{Seed: s, Class: c.class, Faults: c.fault, MonFaults: c.mon}); err != nil {
					t.Logf("caught by seed %d: %.200v", s, err)
					return
				}
			}
			t.Errorf("not caught by seeds %d to %d", from, from+limit-1)
		})
	}
}

func (r *Result) add(o *Result) {
	r.Runs += max(o.Runs, 1)
	r.Ops += o.Ops
	r.Changes += o.Changes
	r.Lives += o.Lives
	r.Cuts += o.Cuts
	r.CutCrashes += o.CutCrashes
	r.Lost += o.Lost
	r.Rot += o.Rot
	r.RotPairs += o.RotPairs
	r.Healed += o.Healed
	r.EIO += o.EIO
	r.Full += o.Full
	r.Parts += o.Parts
	r.Gone += o.Gone
	r.Splits += o.Splits
	r.Revived += o.Revived
	r.Forgot += o.Forgot
	r.Outdated += o.Outdated
	r.Unjudged += o.Unjudged
	r.ByLog += o.ByLog
	r.MemberReads += o.MemberReads
	r.Fetched += o.Fetched
	r.FetchedBad += o.FetchedBad
	r.Virtual += o.Virtual
}

func (r *Result) String() string {
	return fmt.Sprintf("%3d runs of %4.1f s: %5d operations, %4d epochs, %3d lives, %3d cuts (%d with a crash), %d PGs lost with a disk, %d revived, %d objects rotted (%d pairs of omaps, %d for good), %d answers of EIO, %d of ENOSPC, %d filled by log, %d parts of objects, %d PGs from splits, %d reads by members, %d fetched later (%d were bad), %d histories without a verdict",
		r.Runs, float64(r.Virtual)/1e9/float64(r.Runs), r.Ops, r.Changes, r.Lives, r.Cuts, r.CutCrashes, r.Lost, r.Revived, r.Rot, r.RotPairs, r.Gone, r.EIO, r.Full, r.ByLog, r.Parts, r.Splits, r.MemberReads, r.Fetched, r.FetchedBad, r.Unjudged)
}
