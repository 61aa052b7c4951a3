package health

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	osdserver "github.com/capstan-fs/capstan/osd/server"
)

// A disk is slow if its median latency is at least slowMs, and slowFactor times the median of at
// least slowPeers other disks of its class.
const (
	slowMs     = 50
	slowFactor = 8
	slowPeers  = 2
)

// BadReads counts the reads in which a disk returned corrupt data or an error.
type BadReads struct {
	Count uint64    `json:"count"`
	Last  time.Time `json:"last,omitzero"`
	// Forgotten counts the PGs in which the disk has lacked acknowledged writes.
	Forgotten uint64 `json:"forgotten,omitempty"`
}

// diskWarnings judges the stores of the OSDs, which are given by name.
func diskWarnings(stores map[string]osdserver.StoreState, badReads map[string]BadReads) (out []Warning) {
	overdue, example := 0, ""
	for _, name := range slices.Sorted(maps.Keys(stores)) {
		s := stores[name]
		if bad := badReads[name]; bad.Count > 0 {
			when := " since it started"
			if !bad.Last.IsZero() {
				when = ", last at " + bad.Last.Format(time.RFC3339)
			}
			out = append(out, warn("OSD_BAD_BLOCKS", name, "", "%s has met corrupt or unreadable data in %d reads%s", describeDisk(name, s), bad.Count, when))
		}
		if n := badReads[name].Forgotten; n > 0 {
			out = append(out, warn("OSD_FORGOT_WRITES", name, "", "%s has forgotten acknowledged writes in %d PGs", describeDisk(name, s), n))
		}
		overdue, example = overdue+s.OverduePGs, cmp.Or(example, s.OverduePG)
	}
	if overdue > 0 {
		out = append(out, warn("SCRUB_OVERDUE", "cluster", "", "%d PGs are overdue for a deep scrub, such as %s", overdue, example))
	}
	out = append(out, slowDisks(stores, "read", func(s osdserver.StoreState) float64 { return s.ReadMs })...)
	return append(out, slowDisks(stores, "commit", func(s osdserver.StoreState) float64 { return s.CommitMs })...)
}

func describeDisk(name string, s osdserver.StoreState) string {
	if s.Host == "" { // 0.2.0 does not say
		return fmt.Sprintf("%s (%s)", name, s.Dir)
	}
	return fmt.Sprintf("%s (%s on %s)", name, cmp.Or(s.Device, s.Dir), s.Host)
}

// slowDisks compares one latency, which is 0 on a disk that has had little to do.
func slowDisks(stores map[string]osdserver.StoreState, what string, latency func(osdserver.StoreState) float64) (out []Warning) {
	byClass := map[string][]float64{}
	for _, s := range stores {
		if ms := latency(s); ms > 0 {
			byClass[s.Class] = append(byClass[s.Class], ms)
		}
	}
	for _, all := range byClass {
		slices.Sort(all)
	}
	for name, s := range stores {
		all, ms := byClass[s.Class], latency(s)
		if len(all) <= slowPeers || ms < slowMs {
			continue
		}
		// This is the median of the others whenever this disk is slower than that.
		if usual := all[(len(all)-1)/2]; ms >= slowFactor*usual {
			out = append(out, warn("OSD_SLOW", name, "", "%s needs up to %.0f ms for a typical %s, and other OSDs of its class %.3g ms",
				describeDisk(name, s), ms, what, usual))
		}
	}
	return out
}
