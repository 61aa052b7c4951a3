// Package eventlog is the cluster's history as the monitors keep it: a bounded list of events, and
// the health warnings that it has recorded as raised. It is pure, and a Log is never changed in place.
package eventlog

import (
	"cmp"
	"slices"
	"strings"
	"time"
)

// Kind says what an event is about. Each kind has its own room in the log.
type Kind string

// The kinds.
const (
	OSD     Kind = "osd"
	MDS     Kind = "mds"
	Mon     Kind = "mon"
	Client  Kind = "client"
	Health  Kind = "health"
	Command Kind = "command"
)

// Kinds lists them all.
var Kinds = []Kind{OSD, MDS, Mon, Client, Health, Command}

// Severity is how bad an event is.
type Severity string

// The severities. The last two are those of health warnings.
const (
	Info  Severity = "info"
	Warn  Severity = "warn"
	Error Severity = "error"
)

// Limits of a log.
const (
	PerKind = 3000
	// When a kind is full, a subject with more than PerSubject events loses its own oldest.
	PerSubject = PerKind / 10

	maxTextBytes    = 400
	maxSubjectBytes = 100
)

// Event is one thing that happened. Its texts may come from users, and are not escaped.
type Event struct {
	_msgpack struct{} `msgpack:",as_array"`
	At       Time     `json:"time"`
	Kind     Kind     `json:"kind"`
	Severity Severity `json:"severity"`
	Subject  string   `json:"subject"` // osd.1, rank 0, a health code, a key
	Text     string   `json:"text"`
}

// Time counts Unix microseconds on the clock of the leading monitor.
type Time int64

// TimeOf converts t.
func TimeOf(t time.Time) Time { return Time(t.UnixMicro()) }

// Std converts t.
func (t Time) Std() time.Time { return time.UnixMicro(int64(t)) }

// MarshalText writes RFC 3339 in UTC.
func (t Time) MarshalText() ([]byte, error) { return t.Std().UTC().MarshalText() }

// UnmarshalText reads RFC 3339.
func (t *Time) UnmarshalText(text []byte) error {
	var std time.Time
	err := std.UnmarshalText(text)
	*t = TimeOf(std)
	return err
}

// Log holds the latest events. The nil Log is empty.
type Log struct {
	_msgpack struct{} `msgpack:",as_array"`
	Sections []Section
	Raised   []Warning
}

// Section holds the events of one kind, in the order in which they were added.
type Section struct {
	_msgpack struct{} `msgpack:",as_array"`
	Kind     Kind
	Events   []Event
}

func (l *Log) value() Log {
	if l == nil {
		return Log{}
	}
	return *l
}

// Add returns the log with more events. It copies only the sections of their kinds.
func (l *Log) Add(events ...Event) *Log {
	if len(events) == 0 {
		return l
	}
	next := l.value()
	next.Sections = slices.Clone(next.Sections)
	for i := range next.Sections {
		next.Sections[i].Events = slices.Clip(next.Sections[i].Events) // so that append copies
	}
	for _, e := range events {
		i := slices.IndexFunc(next.Sections, func(s Section) bool { return s.Kind == e.Kind })
		if i < 0 {
			i, next.Sections = len(next.Sections), append(next.Sections, Section{Kind: e.Kind})
		}
		e.Subject, e.Text = clip(e.Subject, maxSubjectBytes), clip(e.Text, maxTextBytes)
		next.Sections[i].Events = append(next.Sections[i].Events, e)
	}
	for i := range next.Sections {
		next.Sections[i].Events = trim(next.Sections[i].Events)
	}
	return &next
}

// trim shortens a section in place to PerKind events. The subjects that exceed PerSubject lose their
// oldest events first, so that one flapping daemon does not erase the history of the others.
func trim(events []Event) []Event {
	excess := len(events) - PerKind
	if excess <= 0 {
		return events
	}
	count := map[string]int{}
	for i := range events {
		count[events[i].Subject]++
	}
	kept := events[:0]
	for _, e := range events {
		if excess > 0 && count[e.Subject] > PerSubject {
			excess--
			count[e.Subject]--
		} else {
			kept = append(kept, e)
		}
	}
	return kept[excess:]
}

// clip also copies s, which may be part of a much longer string.
func clip(s string, limit int) string {
	if len(s) > limit {
		s = s[:limit-len("…")] + "…"
	}
	return strings.Clone(strings.ToValidUTF8(s, "?"))
}

// MaxLimit is the most events in one answer. So many fit into a message, however they are escaped.
const MaxLimit = 5000

// Query selects events. Its zero value selects all.
type Query struct {
	Since Time   `json:"since,omitempty"`
	Until Time   `json:"until,omitempty"` // exclusive
	Kinds []Kind `json:"kinds,omitempty"`
	Limit int    `json:"limit,omitempty"` // of the newest
}

// Answer is what a Query has found, the oldest event first.
type Answer struct {
	Events []Event `json:"events"`
	Older  int     `json:"older"` // events that match, but exceed the limit
}

// Find answers a query.
func (l *Log) Find(q Query) Answer {
	found := []Event{}
	for _, s := range l.value().Sections {
		if len(q.Kinds) > 0 && !slices.Contains(q.Kinds, s.Kind) {
			continue
		}
		for _, e := range s.Events {
			if e.At >= q.Since && (q.Until == 0 || e.At < q.Until) {
				found = append(found, e)
			}
		}
	}
	slices.SortStableFunc(found, func(a, b Event) int { return cmp.Compare(a.At, b.At) })
	if q.Limit <= 0 || q.Limit > MaxLimit {
		q.Limit = MaxLimit
	}
	older := max(len(found)-q.Limit, 0)
	return Answer{found[older:], older}
}
