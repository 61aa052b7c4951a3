package mon

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/wire"
)

// maxNoteBytes bounds each text of a note.
const maxNoteBytes = 400

// OSDNote is what is known of an OSD's process. It outlasts the process, and is in no map.
type OSDNote struct {
	_msgpack   struct{}      `msgpack:",as_array"`
	ID         wire.OSDID    `json:"-"`
	Instance   wire.Instance `json:"-"`
	Host       string        `json:"host"`
	Device     string        `json:"device"`
	Ended      string        `json:"ended,omitempty"`       // why Instance ended; the first report counts
	StartError string        `json:"start_error,omitempty"` // of the last start since then
}

// NoteTable has the notes of the OSDs. It is never changed in place.
type NoteTable struct {
	_msgpack struct{}  `msgpack:",as_array"`
	Notes    []OSDNote // ordered by ID
}

func (t *NoteTable) all() []OSDNote {
	if t == nil {
		return nil
	}
	return t.Notes
}

func compareNote(n OSDNote, id wire.OSDID) int { return cmp.Compare(n.ID, id) }

// NoteOSD updates the note of an OSD.
type NoteOSD struct {
	_msgpack struct{} `msgpack:",as_array"`
	wire.OSDNote
}

func (c *NoteOSD) String() string {
	return fmt.Sprintf("note of osd.%d: %q", c.ID, cmp.Or(c.Reason, "running"))
}

func (c *NoteOSD) apply(e *edit) error {
	if c.provesLoss(e.old) {
		o := e.old.OSD.OSDs[c.ID]
		o.RefusesMap = true
		o.RefusedAt, o.RefusedUnder = c.Refuses.Epoch, c.Refuses.MadeBy
		e.osdMap().OSDs[c.ID] = o
	}
	if note := c.applyTo(e.old); note != e.old.noteOf(c.ID) {
		notes := slices.DeleteFunc(slices.Clone(e.old.Notes.all()), func(n OSDNote) bool {
			_, exists := e.old.OSD.OSDs[n.ID]
			return !exists || n.ID == c.ID
		})
		i, _ := slices.BinarySearchFunc(notes, c.ID, compareNote)
		e.notes = &NoteTable{Notes: slices.Insert(notes, i, note)}
	}
	return nil
}

// provesLoss reports whether the note is the first of its OSD to show that the monitors have lost a part of
// their history (R14). The OSD may only have met a deposed leader, so the claim is checked.
func (c *NoteOSD) provesLoss(s State) bool {
	o, exists := s.OSD.OSDs[c.ID]
	return exists && !o.RefusesMap && c.Refuses != nil && !o.ReadmittedFrom(*c.Refuses) && s.OSD.Lacks(*c.Refuses)
}

// applyTo returns the OSD's note after c. Reports about an earlier instance leave it as it is.
func (c *NoteOSD) applyTo(s State) OSDNote {
	o, exists := s.OSD.OSDs[c.ID]
	note := s.noteOf(c.ID)
	switch {
	case !exists:
	case c.Instance == o.Instance:
		note.Host, note.Device = cmp.Or(c.Host, note.Host), cmp.Or(c.Device, note.Device)
		note.Ended = cmp.Or(note.Ended, c.Reason)
	case c.Instance.IsZero() && (!o.Up || note.Ended != ""):
		note.Host, note.Device = cmp.Or(note.Host, c.Host), cmp.Or(note.Device, c.Device)
		note.StartError = c.Reason
	}
	return note
}

// noteOf returns the note about the OSD's last instance. Of an earlier one, only the place is left.
func (s State) noteOf(id wire.OSDID) OSDNote {
	var note OSDNote
	if i, ok := slices.BinarySearchFunc(s.Notes.all(), id, compareNote); ok {
		note = s.Notes.Notes[i]
	}
	if last := s.OSD.OSDs[id].Instance; note.Instance != last {
		return OSDNote{ID: id, Instance: last, Host: note.Host, Device: note.Device}
	}
	return note
}

func (l *Leader) noteOSD(ev Message, m wire.OSDNote) {
	for _, text := range []*string{&m.Host, &m.Device, &m.Reason} {
		*text = strings.ToValidUTF8((*text)[:min(len(*text), maxNoteBytes)], "?")
	}
	if !l.state.keepsFormer() {
		m.Refuses = nil // older monitors could not read it
	}
	switch c := (&NoteOSD{OSDNote: m}); {
	case !l.state.finalized(): // the change would keep monitors from going back to an older release
		l.send(ev.From, ev.Tid, monReply(l.state, refuse(EOPNOTSUPP, "notes of OSDs are kept after `capstan mon finalize`")))
	case c.applyTo(l.state) == l.state.noteOf(m.ID) && !c.provesLoss(l.state): // a start may fail in the same way for days
		l.send(ev.From, ev.Tid, monReply(l.state, nil))
	default:
		l.propose(c, request{to: ev.From, tid: ev.Tid, reply: monReply})
	}
}

// showNotes answers "osd notes" with the notes of the OSDs that are down.
func (l *Leader) showNotes() any {
	notes := map[wire.OSDID]OSDNote{}
	for _, n := range l.state.Notes.all() {
		if o, exists := l.state.OSD.OSDs[n.ID]; exists && !o.Up {
			notes[n.ID] = l.state.noteOf(n.ID)
		}
	}
	return notes
}
