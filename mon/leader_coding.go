package mon

import (
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

// The maps do not say where shards are: each object does. The leader knows what the primaries report.

// codingOf returns the report about a PG, or nil if its pool has never been coded. Counted is false
// unless the report is complete and from the present primary.
func (l *Leader) codingOf(pg wire.PGID) *wire.CodingStat {
	if !l.state.OSD.Pools[pg.Pool].Coding.Used() {
		return nil
	}
	s, report := l.pgStats[pg], wire.CodingStat{Holders: []wire.OSDID{}}
	if s.Coding != nil {
		report = *s.Coding
	}
	report.Counted = report.Counted && s.Interval == l.state.OSD.PGs[pg].Interval
	return &report
}

// notePGStat keeps a primary's report.
func (l *Leader) notePGStat(s wire.PGStat) {
	if old := l.pgStats[s.PG]; old.Interval != s.Interval || !sameShards(old.Coding, s.Coding) {
		l.shardChanges++
	}
	l.pgStats[s.PG] = s
}

// sameShards reports whether two reports agree on which OSDs may stop.
func sameShards(a, b *wire.CodingStat) bool {
	if a == nil || b == nil {
		return a == b
	}
	return a.Counted == b.Counted && (a.Objects > 0) == (b.Objects > 0) && a.SpareOSDs == b.SpareOSDs && slices.Equal(a.Holders, b.Holders)
}

// showShardsStamp returns a text that changes whenever "pg dump" may give another answer to the question
// of sameShards. Each leader and each epoch has its own stamps. An empty stamp promises nothing.
func (l *Leader) showShardsStamp() any {
	if l.identity.ID == 0 {
		return ""
	}
	return fmt.Sprintf("%x.%d.%d", l.identity.ID, l.state.OSD.Epoch, l.shardChanges)
}

// firstCoded returns the first coded PG whose report is incomplete, or matches. It passes over the PGs
// that await the OSD given up, whose reports may stem from an older copy. Its removal must be able to end that wait.
func (l *Leader) firstCoded(givenUp wire.OSDID, match func(*wire.CodingStat) bool) (wire.PGID, *wire.CodingStat) {
	if m := l.state.OSD; m.UsesCoding() {
		for _, pg := range m.PGIDs() {
			if s := l.codingOf(pg); s != nil && (!s.Counted || match(s)) && !m.Awaits(m.PGs[pg], givenUp) {
				return pg, s
			}
		}
	}
	return wire.PGID{}, nil
}

func holdsAny(s *wire.CodingStat, osds []wire.OSDID) bool {
	return s.Objects > 0 && slices.ContainsFunc(s.Holders, func(id wire.OSDID) bool { return slices.Contains(osds, id) })
}

// CheckShards refuses a change that gives up OSDs whose shards are still needed.
func (l *Leader) CheckShards(c Change) error {
	var osds []wire.OSDID
	givenUp := wire.NoOSD
	// The OSDs to be removed are down. Their shards can be rebuilt, unless too few others are up.
	needs := func(s *wire.CodingStat) bool { return holdsAny(s, osds) && s.SpareOSDs < 0 }
	advice := "start the OSDs that are down, or remove the files that `capstan fsck` names"
	switch c := c.(type) {
	case *OSDRemove:
		osds = []wire.OSDID{c.ID}
		givenUp = c.ID
		advice += "; if the disk is dead, start its OSD on an empty one"
	case *ServerRemove:
		osds = l.state.osdsOf(c.Name)
		if err := l.checkNotAwaited(osds); err != nil {
			return err
		}
	case *ServerStopDrained:
		osds, advice = l.state.osdsOf(c.Servers...), "wait until they have moved"
		needs = func(s *wire.CodingStat) bool { return holdsAny(s, osds) }
	}
	if len(osds) == 0 {
		return nil
	}
	switch pg, s := l.firstCoded(givenUp, needs); {
	case s == nil:
		return nil
	case !s.Counted:
		return refuse(EAGAIN, "pg %v has not reported yet where its shards are: try again", pg)
	default:
		return refuse(EAGAIN, "pg %v needs shards on osd %v: %s", pg, osds, advice)
	}
}

// checkNotAwaited refuses to give up an OSD that may have newer copies than the running ones (R13).
func (l *Leader) checkNotAwaited(osds []wire.OSDID) error {
	awaiting := l.state.OSD.AwaitingPGs()
	for _, id := range osds {
		if awaiting[id] > 0 {
			return refuse(EAGAIN, "osd.%[1]d may have the newest copy of %[2]d PGs: start its server or, if its disk is dead, "+
				"run `capstan osd rm %[1]d --force` first", id, awaiting[id])
		}
	}
	return nil
}

// PoolCoding sums up the erasure coding of a pool. See wire.CodingStat for the figures.
type PoolCoding struct {
	Pool    string `json:"pool"`
	Profile string `json:"profile"` // such as "4+2", or "off"
	Domain  string `json:"failure_domain"`

	Counted      bool   `json:"counted"`
	Unconfirmed  bool   `json:"unconfirmed,omitempty"` // an absent OSD may know of further objects
	Objects      uint64 `json:"objects"`
	Bytes        uint64 `json:"bytes"`
	ShardBytes   uint64 `json:"shard_bytes"`
	SavedBytes   uint64 `json:"saved_bytes"` // compared with replicas
	WaitingBytes uint64 `json:"waiting_bytes"`
	Degraded     uint64 `json:"degraded"`
	Misplaced    uint64 `json:"misplaced"`
	Lost         uint64 `json:"lost"`
	SpareOSDs    int32  `json:"spare_osds"`
	SpareDomains int32  `json:"spare_domains"`
	Waits        string `json:"waits,omitempty"`
	Unplaceable  string `json:"unplaceable,omitempty"` // why the profile does not fit the cluster

	Compression *PoolCompression `json:"compression,omitempty"` // nil if it has never been on
}

func (l *Leader) poolCoding(pool clustermap.Pool) *PoolCoding {
	if !pool.Coding.Used() {
		return nil
	}
	layout := l.state.OSD.ShardLayout(pool.ID)
	sum := &PoolCoding{Pool: pool.Name, Profile: pool.Coding.Profile(), Domain: layout.Domain.String(), Counted: true}
	if pool.Coding.On() && layout.Places < pool.Coding.K+pool.Coding.M {
		sum.Unplaceable = tooFewPlaces(pool, layout)
	}
	compression := PoolCompression{On: pool.Coding.Compresses()}
	if pool.Coding.Compression != clustermap.NeverCompressed {
		sum.Compression = &compression
	}
	for num := range pool.PGNum {
		s := l.codingOf(wire.PGID{Pool: pool.ID, Num: num})
		if s.Objects > 0 && sum.Objects == 0 {
			sum.SpareOSDs, sum.SpareDomains = s.SpareOSDs, s.SpareDomains
		} else if s.Objects > 0 {
			sum.SpareOSDs, sum.SpareDomains = min(sum.SpareOSDs, s.SpareOSDs), min(sum.SpareDomains, s.SpareDomains)
		}
		if sum.Waits == "" {
			sum.Waits = s.Waits
		}
		sum.Counted = sum.Counted && s.Counted
		sum.Unconfirmed = sum.Unconfirmed || len(l.state.OSD.Awaited(l.state.OSD.PGs[wire.PGID{Pool: pool.ID, Num: num}])) > 0
		sum.Objects += s.Objects
		sum.Bytes += s.Bytes
		sum.ShardBytes += s.ShardBytes
		sum.WaitingBytes += s.WaitingBytes
		sum.Degraded += s.Degraded
		sum.Misplaced += s.Misplaced
		sum.Lost += s.Lost
		compression.Bytes += s.CompressedBytes
		compression.SavedBytes += s.CompressionSaving
	}
	sum.SavedBytes = max(sum.Bytes*uint64(pool.Size), sum.ShardBytes) - sum.ShardBytes
	return sum
}
