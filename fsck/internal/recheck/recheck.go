// Package recheck decides whether a finding of an online check was only work in progress, without
// reading the whole file system again.
//
// Work in progress ends in one of two ways. A rank journals an entry about the inode, or an object that
// no journal describes (data, an index entry, a directory's object as a whole) is written or removed.
// So the check goes on following the journals, and then looks at those objects of each finding again. A
// finding for which neither has happened would come from any further pass too. The package is pure.
package recheck

import (
	"fmt"
	"strconv"

	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

// Verdict is the result for one finding.
type Verdict int

// The verdicts.
const (
	Unsure Verdict = iota // only another pass can tell
	Stands
	Gone
)

// Grounds are what a finding rests on.
type Grounds struct {
	// Inodes are those that an entry must mention to end the finding.
	Inodes []wire.Ino
	// Global says that an entry about any inode may end the finding.
	Global bool
	// OnlyAtRest says that no check judges this of an inode that a journal mentions.
	OnlyAtRest bool
	// FromData says that only a pass that lists the data pools can have the finding.
	FromData bool
	Probes   []Probe
	// IfAllFail is the verdict if there are probes, and none of them holds.
	IfAllFail Verdict
}

// ProbeKind is what a Probe expects.
type ProbeKind int

// The kinds of probes.
const (
	Exists     ProbeKind = iota // the object exists, with at least Size bytes
	Absent                      // the object does not exist
	IndexEntry                  // the index has Entry for Ino, or no readable entry if that is nil
	BadObject                   // the object cannot be read
	BadHeader                   // its header cannot be decoded
	BadDentry                   // its dentry of that Name cannot be decoded
)

// Probe is what the check has seen of an object.
type Probe struct {
	Kind   ProbeKind
	Object wire.ObjectID
	Size   uint64
	Name   string
	Ino    wire.Ino
	Entry  *mds.IndexRecord
}

// OfBadRecord reports whether the probe is about something unreadable. If that has been mended, every
// finding is unsure, because the missing records may have caused any of them.
func (p *Probe) OfBadRecord() bool { return p.Kind >= BadObject }

// Watch notes which inodes of some findings the journals mention.
type Watch struct {
	mentioned map[wire.Ino]bool // has all watched inodes
	changed   bool
}

// NewWatch returns a watch that has seen no entry.
func NewWatch(all []Grounds) *Watch {
	w := &Watch{mentioned: map[wire.Ino]bool{}}
	for i := range all {
		for _, ino := range all[i].Inodes {
			w.mentioned[ino] = false
		}
	}
	return w
}

func (w *Watch) mention(ino wire.Ino) {
	w.changed = true
	if _, watched := w.mentioned[ino]; watched {
		w.mentioned[ino] = true
	}
}

// Entry takes an entry that was journaled after the end of the pass. The tables at the start of a segment
// only repeat earlier entries.
func (w *Watch) Entry(_ wire.Rank, e *mds.EntryRecord) error {
	w.changed = w.changed || e.InoEnd != 0 || len(e.Parts) > 0
	for _, x := range e.Dentries {
		rec, err := mds.DecodeDentry(x.Rec)
		if err != nil {
			return fmt.Errorf("record of %v/%q: %w", x.Dir, x.Name, err)
		}
		w.mention(x.Dir)
		w.mention(rec.Ino)
		if ino, err := strconv.ParseUint(x.Name, 16, 64); err == nil && (x.Dir.IsStrayDir() || x.Dir.IsLinksDir()) {
			w.mention(wire.Ino(ino)) // a null record names no inode
		}
	}
	for _, x := range e.Headers {
		w.mention(x.Dir)
	}
	for i := range e.Moves {
		w.mention(e.Moves[i].Ino)
		w.mention(e.Moves[i].Parent)
	}
	for i := range e.Parts {
		for _, ino := range e.Parts[i].About() {
			w.mention(ino)
		}
	}
	return nil
}

// Judge takes how many probes of a finding have failed.
func (w *Watch) Judge(g *Grounds, failed int) Verdict {
	disturbed := g.Global && w.changed
	for _, ino := range g.Inodes {
		disturbed = disturbed || w.mentioned[ino]
	}
	switch {
	case disturbed && g.OnlyAtRest:
		return Gone
	case failed > 0 && failed == len(g.Probes):
		return g.IfAllFail
	case failed > 0, disturbed:
		return Unsure
	}
	return Stands
}
