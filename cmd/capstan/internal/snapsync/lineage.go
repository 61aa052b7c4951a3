package snapsync

import (
	"cmp"
	"slices"
	"time"
)

// lineage says where a snapshot comes from. Its times are in RFC 3339, and identify snapshots across clusters.
type lineage struct {
	taken   string // the time of the snapshot itself
	carried string // the time of the snapshot that it is a copy of; empty for an original
	origin  string // the time of the original, through any number of mirrors; empty if that is unknown
	carrier string // the pair that has made the copy
	partial bool   // the copy lacks something
}

func (d *liveDir) lineageOf(s Snapshot) (lineage, error) {
	l := lineage{taken: s.Created.Format(time.RFC3339Nano)}
	var err error
	if l.carried, err = d.noteOf(s, carriedNote); err != nil || l.carried == "" {
		l.origin = l.taken
		return l, err
	}
	var originErr, carrierErr error
	l.origin, originErr = d.noteOf(s, originNote)
	l.carrier, carrierErr = d.noteOf(s, carrierNote)
	lacks, lacksErr := d.noteOf(s, lacksNote)
	l.partial = lacks != ""
	return l, cmp.Or(originErr, carrierErr, lacksErr)
}

// copiedBy returns the lineage of a copy that is yet to be taken.
func (l lineage) copiedBy(pair string) lineage {
	return lineage{carried: l.taken, origin: l.origin, carrier: pair}
}

// noteCarried marks the next snapshot as a copy, or with the zero value as an original.
func (d *liveDir) noteCarried(l lineage) error {
	if err := writeNote(d.node, carrierNote, l.carrier); err != nil {
		return err
	}
	if err := writeNote(d.node, originNote, l.origin); err != nil {
		return err
	}
	return writeNote(d.node, carriedNote, l.carried)
}

// sameOriginal reports whether a snapshot of the target and a snapshot of the source show the same state. A copy that
// version 0.6.0 has made does not know its original, so any older original of the target is taken for that.
func sameOriginal(target, source lineage) bool {
	isShared := func(t string) bool {
		return t != "" && (t == target.taken || t == target.carried || t == target.origin)
	}
	if slices.ContainsFunc([]string{source.taken, source.carried, source.origin}, isShared) {
		return true
	}
	if source.origin != "" || target.carried != "" {
		return false
	}
	own, ownErr := time.Parse(time.RFC3339Nano, target.taken)
	copied, copiedErr := time.Parse(time.RFC3339Nano, source.carried)
	return ownErr == nil && copiedErr == nil && own.Before(copied)
}
