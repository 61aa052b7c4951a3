package migrate

import (
	"math"
	"slices"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/wire"
)

const (
	minBulk        = 16   // inodes of one client; fewer are revoked
	maxBulk        = 1024 // inodes in one message
	bulkScanNs     = 10e6
	bulkPatienceNs = 200e6 // for the next release, besides the rank's own queue
)

// bulkRelease is the start of a round of precopy. A client is asked in one message to release the caps
// of all inodes that it does not use, and answers in batches. That costs a fraction of a revoke for each.
// The client need not comply, so what remains is revoked.
type bulkRelease struct {
	asked       []askedCap
	lastRelease int64
	nextScan    int64
}

type askedCap struct {
	in  *cache.Inode
	rec *caps.Record
}

func unwanted(rec *caps.Record) bool { return rec.Wanted == 0 && rec.Issued&^caps.Pin != 0 }

func (a askedCap) settled() bool { return a.in.Caps.Get(a.rec.Client) != a.rec || !unwanted(a.rec) }

func (x *export) askForReleases(inodes []*cache.Inode) {
	byClient := map[uint64][]askedCap{}
	for _, in := range inodes {
		for _, rec := range in.Caps.All() {
			if unwanted(rec) {
				byClient[rec.Client] = append(byClient[rec.Client], askedCap{in, rec})
			}
		}
	}
	b := &x.precopy.bulk
	*b = bulkRelease{lastRelease: x.Env.Now, nextScan: x.Env.Now + bulkScanNs}
	for _, s := range x.Sessions.All() {
		held := byClient[s.ID()]
		if len(held) < minBulk || s.State() != sessions.Open || s.Features&wire.ClientVacate == 0 {
			continue
		}
		b.asked = append(b.asked, held...)
		for some := range slices.Chunk(held, maxBulk) {
			inos := []wire.Ino{0} // no directory whose use would keep them
			for _, a := range some {
				inos = append(inos, a.in.Ino())
			}
			x.Sessions.Send(s, 0, 0, &wire.Recall{Max: math.MaxUint32, Vacate: &wire.Vacate{Inos: inos}})
		}
	}
}

// awaitsReleases reports whether many are still to come.
func (x *export) awaitsReleases() bool {
	b, now := &x.precopy.bulk, x.Env.Now
	before := len(b.asked)
	if before == 0 || now < b.nextScan {
		return before > 0
	}
	b.asked = slices.DeleteFunc(b.asked, askedCap.settled)
	b.nextScan = now + max(bulkScanNs, int64(before)*scanPauseNs)
	if len(b.asked) < before {
		b.lastRelease = now
	}
	if len(b.asked) < minBulk || now-b.lastRelease > bulkPatienceNs+2*x.Delay.Ns() {
		b.asked = nil
	}
	return len(b.asked) > 0
}
