package osd

import (
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

// heir is osd.1, a member beside 0, 2 and 3 that has just granted a lease to the primary osd.0.
func heir() *OSD {
	o := New(Config{ID: 1, Instance: inst(1), UpSet: func(*clustermap.OSDMap, wire.PGID) []wire.OSDID { return nil },
		Stored: func(wire.PGID, uint64, error) {}}, NewMemStore(wire.UUID{2}), 0)
	o.Step(&Event{Kind: EvMap, Map: testMap(1, 1, 0, 0, 1, 2, 3)})
	askLease(o, 0, 1, 1)
	return o
}

func askLease(o *OSD, from uint32, interval uint64, now int64) {
	o.Step(&Event{Kind: EvPeer, Now: now, From: inst(from), Msg: &wire.LeaseReq{Sent: 1, PGs: []wire.PGInterval{{PG: testPG, Interval: interval}}}})
}

// reconfigure gives o the next interval, in a map that has entry for osd.0 in its blocklist.
func reconfigure(o *OSD, entry clustermap.BlockEntry, primary wire.OSDID, members ...wire.OSDID) {
	m := testMap(o.env.Map.Epoch+1, o.order[0].set.Interval+1, primary, members...)
	m.OSDs, m.Blocklist = o.env.Map.OSDs, map[wire.Instance]clustermap.BlockEntry{inst(0): entry}
	o.Step(&Event{Kind: EvMap, Map: m})
}

func leads(o *OSD) bool {
	p := o.order[0]
	for _, q := range p.set.Peers {
		o.Step(&Event{Kind: EvPeer, From: q.Instance, Msg: &wire.ReplAck{PG: testPG, Interval: p.set.Interval, Confirm: true}})
	}
	return p.set.Active
}

var hasEnded = clustermap.BlockEntry{Clean: true}

func TestOnlyAnEndedPrimaryLeavesNoLease(t *testing.T) {
	for _, entry := range []clustermap.BlockEntry{hasEnded, {Reason: "fenced by an operator"}} {
		o := heir()
		reconfigure(o, entry, 1, 1, 2, 3)
		if leads(o) != entry.Clean {
			t.Errorf("%+v: active is %v", entry, !entry.Clean)
		}
	}
}

func TestDepartedMemberMayReadUnderAnEndedPrimarysLease(t *testing.T) {
	o := heir()
	reconfigure(o, hasEnded, 1, 1, 2)
	if leads(o) {
		t.Error("active while osd.3 may answer reads")
	}

	// The primary in between knew nothing of what osd.0 had lent.
	o = heir()
	reconfigure(o, hasEnded, 2, 1, 2, 3)
	askLease(o, 2, 2, 2)
	reconfigure(o, hasEnded, 1, 1, 2)
	o.Step(&Event{Kind: EvPeer, From: inst(2), Msg: &wire.LeaseReleased{PG: testPG, Interval: 3}})
	if leads(o) {
		t.Error("active after a second change of primary, while osd.3 may answer reads")
	}
}

func TestLeaseIsHandedBackOnceEarlierOnesHaveRunOut(t *testing.T) {
	for _, renewals := range []int64{1, 3} {
		o := heir()
		reconfigure(o, clustermap.BlockEntry{}, 2, 0, 1, 2, 3)
		for s := range renewals {
			askLease(o, 2, 2, (s+1)*1e9)
		}
		reconfigure(o, clustermap.BlockEntry{}, 1, 0, 1, 2, 3)
		o.Step(&Event{Kind: EvPeer, From: inst(2), Msg: &wire.LeaseReleased{PG: testPG, Interval: 3}})
		if want := renewals == 3; leads(o) != want {
			t.Errorf("%d s after the last lease to osd.0: active is %v", renewals, !want)
		}
	}
}

func TestSilentPeerIsReportedOnTimeButNotAfterOwnStandstill(t *testing.T) {
	firstReport := func(o *OSD, from int64) int64 {
		for now := from; now < from+10e9; now += 1e8 {
			o.Step(&Event{Kind: EvTick, Now: now})
			if slices.Contains(o.Flush().Failures, 0) {
				return now - from
			}
			o.Done()
		}
		return -1
	}
	if after := firstReport(heir(), 5e8); after < 35e8 || after > 36e8 {
		t.Errorf("reported after %d ns of silence", after+5e8)
	}
	if after := firstReport(heir(), 60e9); after < 3e9 {
		t.Errorf("reported %d ns after a minute without a tick", after)
	}
}
