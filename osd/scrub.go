package osd

import (
	"fmt"

	"github.com/capstan-fs/capstan/wire"
)

// ScrubSum is what a scrub found.
type ScrubSum struct {
	Deep    bool   `json:"deep"`
	Running bool   `json:"running"`
	At      int64  `json:"at_ns"` // on the OSD's clock: begun, or ended
	Objects uint64 `json:"objects"`
	Bytes   uint64 `json:"bytes"`
	Skipped uint64 `json:"skipped"` // changed meanwhile
	Bad     uint64 `json:"bad"`     // copies whose checksum did not fit
	Differ  uint64 `json:"differ"`  // copies that differ from the majority
	Mended  uint64 `json:"mended"`  // copies replaced
	Unsure  uint64 `json:"unsure"`  // objects of which nobody knows which copy is good

	Unread      uint64 `json:"unread,omitempty"`      // objects of which a holder of shards has not answered
	Interrupted bool   `json:"interrupted,omitempty"` // the PG's members have changed before its end
}

// Scrub starts one on a PG of which this OSD is the active primary.
func (o *OSD) Scrub(id wire.PGID, deep, repair bool) error {
	p := o.pgs[id]
	switch {
	case p == nil || !p.set.Active:
		return fmt.Errorf("osd.%d is not primary of an active pg %v", o.cfg.ID, id)
	case p.scrubs.Running() || p.coder.Scrubbed().Running:
		return fmt.Errorf("pg %v is being scrubbed", id)
	}
	p.scrubs.Start(deep, repair)
	return nil
}

// Scrubbed is what the present scrub of a PG has found so far, or the last one.
func (o *OSD) Scrubbed(id wire.PGID) ScrubSum {
	if p := o.pgs[id]; p != nil {
		return p.scrubSummary()
	}
	return ScrubSum{}
}

// scheduleScrub starts the deep scrub that has been due longest. An OSD leads one at a time, and
// none in a PG that is recovering.
func (o *OSD) scheduleScrub() {
	if o.scheduleReadBack() || o.cfg.ScrubNs == 0 {
		return
	}
	var next *pg
	earliest, running := o.env.Unix, false
	for _, p := range o.order {
		if !p.set.Active {
			continue
		}
		running = running || p.scrubs.Running() || p.coder.Scrubbed().Running
		if due := p.scrubs.DueAt(o.cfg.ScrubNs); due < earliest && len(p.set.Learners) == 0 {
			next, earliest = p, due
		}
	}
	if next != nil && !running {
		next.scrubs.StartScheduled()
	}
}
