package mon

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/base/eventlog"
	"github.com/capstan-fs/capstan/wire"
)

// LogEvents adds to the event log what no other change shows: commands, elections, health warnings.
type LogEvents struct {
	_msgpack struct{} `msgpack:",as_array"`
	Events   []eventlog.Event
	At       eventlog.Time // of the warnings
	Raised   []eventlog.Warning
	Cleared  []eventlog.Warning
}

func (c *LogEvents) String() string {
	return fmt.Sprintf("log %d events", len(c.Events)+len(c.Raised)+len(c.Cleared))
}

func (c *LogEvents) apply(e *edit) error {
	e.events = e.old.Events.Add(c.Events...).Update(c.At, c.Raised, c.Cleared)
	return nil
}

// KeepsEvents reports whether the monitors keep an event log. Older releases could not read it.
func (s State) KeepsEvents() bool { return s.finalized() }

// Logged returns s, which c has made of old, with the events of that change. Every monitor derives
// them as it applies its log, so they cost no commit and a leader's death loses none.
func (s State) Logged(old State, c Change, at eventlog.Time) State {
	if !s.KeepsEvents() {
		return s
	}
	t := transition{old: old, next: s, change: c, at: at}
	if s.OSD != old.OSD {
		t.osds()
	}
	if s.FS != old.FS {
		t.ranks()
		t.standbys()
	}
	switch c := c.(type) {
	case *NoteOSD:
		t.note(c.ID)
	case *FSRanks:
		if c.Why != "" && s.FS != old.FS {
			t.add(eventlog.MDS, eventlog.Info, "ranks", "%v", c)
		}
	case *SettingEdit:
		if c.Automatic {
			t.add(eventlog.MDS, eventlog.Info, "ranks", "%v: further ranks need daemons", c)
		}
	}
	t.fences(c, map[wire.Instance]bool{})
	s.Events = s.Events.Add(t.events...)
	return s
}

// transition describes one change as events.
type transition struct {
	old, next State
	change    Change
	at        eventlog.Time
	events    []eventlog.Event
	reasons   map[wire.OSDID]string // for which the change marks OSDs down; nil until needed
}

func (t *transition) add(kind eventlog.Kind, severity eventlog.Severity, subject, format string, a ...any) {
	t.events = append(t.events, eventlog.Event{At: t.at, Kind: kind, Severity: severity, Subject: subject, Text: fmt.Sprintf(format, a...)})
}

// fences describes the evictions in a change. A batch may name a client twice, so told has those described.
func (t *transition) fences(c Change, told map[wire.Instance]bool) {
	switch c := c.(type) {
	case *Block:
		isNew := t.next.OSD.IsBlocklisted(c.Instance) && !t.old.OSD.IsBlocklisted(c.Instance) && !told[c.Instance]
		if c.Instance.Kind == wire.KindClient && isNew {
			told[c.Instance] = true
			t.add(eventlog.Client, eventlog.Warn, c.Instance.String(), "evicted: %s", c.Reason)
		} else if c.Replace {
			t.add(eventlog.Client, eventlog.Warn, c.Instance.String(), "may reclaim nothing: %s", c.Reason)
		}
	case *Batch:
		for _, record := range c.Records {
			if inner, err := DecodeChange(record); err == nil { // otherwise the batch was refused
				t.fences(inner, told)
			}
		}
	}
}

func (t *transition) addOSD(id wire.OSDID, severity eventlog.Severity, text string) {
	t.add(eventlog.OSD, severity, fmt.Sprintf("osd.%d", id), "%s (%s)", text, t.next.placeOf(id))
}

func (t *transition) osds() {
	changed := map[wire.OSDID]clustermap.OSD{}
	for id, o := range t.next.OSD.OSDs {
		if was := t.old.OSD.OSDs[id]; o.Up != was.Up || o.In != was.In || o.Instance != was.Instance {
			changed[id] = o
		}
	}
	for _, id := range sortedKeys(changed) {
		o := changed[id]
		was, known := t.old.OSD.OSDs[id]
		switch {
		case !known:
			t.addOSD(id, eventlog.Info, "joined at "+o.Addr)
			continue
		case o.Up && o.UUID != was.UUID:
			t.addOSD(id, eventlog.Warn, "up with a new, empty store at "+o.Addr)
		case o.Older && !was.Older:
			t.addOSD(id, eventlog.Warn, "up with a disk that has lost its latest writes at "+o.Addr)
		case o.Up && !was.Up:
			t.addOSD(id, eventlog.Info, "up at "+o.Addr)
		case o.Up && o.Instance != was.Instance:
			t.addOSD(id, eventlog.Warn, "restarted at "+o.Addr)
		case !o.Up && was.Up:
			t.addOSD(id, eventlog.Warn, "down: "+t.downReason(id))
		}
		switch {
		case o.In && !was.In:
			t.addOSD(id, eventlog.Info, "in")
		case was.In && !o.In && o.Up:
			t.addOSD(id, eventlog.Warn, "out, by a command")
		case was.In && !o.In:
			t.addOSD(id, eventlog.Warn, "out, because it has stayed down")
		}
	}
}

var downReasons = map[string]string{"silent": "the monitors have not heard from it", "stopped": "its process has ended", "operator": "by a command"}

func (t *transition) downReason(id wire.OSDID) string {
	if t.reasons == nil {
		t.reasons = map[wire.OSDID]string{}
		t.readReasons(t.change)
	}
	if n, ok := strings.CutPrefix(t.reasons[id], "reported by "); ok {
		return n + " of its peers got no answer"
	}
	return cmp.Or(downReasons[t.reasons[id]], t.reasons[id], t.change.String())
}

func (t *transition) readReasons(c Change) {
	switch c := c.(type) {
	case *OSDDown:
		t.reasons[c.ID] = cmp.Or(t.reasons[c.ID], c.Reason)
	case *Batch:
		for _, record := range c.Records {
			if member, err := DecodeChange(record); err == nil { // else the batch was refused
				t.readReasons(member)
			}
		}
	}
}

func (t *transition) note(id wire.OSDID) {
	was, note := t.old.noteOf(id), t.next.noteOf(id)
	if note.Ended != was.Ended && note.Ended != "" {
		t.addOSD(id, eventlog.Warn, "ended: "+note.Ended)
	}
	if note.StartError != was.StartError && note.StartError != "" {
		t.addOSD(id, eventlog.Warn, "cannot start: "+note.StartError)
	}
}

func (t *transition) ranks() {
	for _, r := range sortedKeys(t.next.FS.Ranks) {
		was, in := t.old.FS.Ranks[r], t.next.FS.Ranks[r]
		add := func(severity eventlog.Severity, format string, a ...any) {
			t.add(eventlog.MDS, severity, fmt.Sprintf("rank %d", r), format, a...)
		}
		before, now := was.Daemon, in.Daemon
		switch same := before.Instance == now.Instance; {
		case same && in.State == clustermap.RankActive && was.State != in.State:
			add(eventlog.Info, "active on mds.%s", now.Name)
		case same:
		case before.Instance.IsZero():
			add(eventlog.Info, "taken by mds.%s at %s", now.Name, now.Addr)
		case now.Name == before.Name:
			add(eventlog.Warn, "failover: mds.%s has restarted at %s", now.Name, now.Addr)
		case !now.Instance.IsZero():
			add(eventlog.Warn, "failover from mds.%s, which no longer answered, to mds.%s at %s", before.Name, now.Name, now.Addr)
		case in.State == clustermap.RankDamaged:
			add(eventlog.Error, "damaged: mds.%s met an object that it cannot read", before.Name)
		case in.State == clustermap.RankStopped:
			add(eventlog.Info, "given up by mds.%s, which has stopped it", before.Name)
		default:
			add(eventlog.Warn, "failed on mds.%s: %s", before.Name, t.next.OSD.Blocklist[before.Instance].Reason)
		}
	}
}

func (t *transition) standbys() {
	for _, d := range sortedStandbys(t.old.FS) {
		_, stays := t.next.FS.Standbys[d.Instance]
		if _, _, holds := t.next.FS.Holder(d.Instance); !stays && !holds {
			t.add(eventlog.MDS, eventlog.Warn, "mds."+d.Name, "down: this standby has stopped or fallen silent")
		}
	}
	for _, d := range sortedStandbys(t.next.FS) {
		if _, known := t.old.FS.Standbys[d.Instance]; !known {
			t.add(eventlog.MDS, eventlog.Info, "mds."+d.Name, "up as a standby at %s", d.Addr)
		}
	}
}
