package eventlog

import (
	"fmt"
	"slices"
)

// maxPerCode is how many subjects of one health code the log follows at a time.
const maxPerCode = 8

// Source is a set of health checks that run together.
type Source string

// The sources.
const (
	FromMaps    Source = "maps"
	FromDaemons Source = "daemons"
)

// Warning is a health warning that has been raised and not cleared.
type Warning struct {
	_msgpack struct{} `msgpack:",as_array"`
	Source   Source
	Code     string
	Subject  string
	Severity Severity
	Text     string
}

func (w Warning) same(other Warning) bool {
	return w.Source == other.Source && w.Code == other.Code && w.Subject == other.Subject
}

// Compare takes the warnings that a source now has. It returns those that the log lacks, and those of
// the log that have ended.
func (l *Log) Compare(source Source, current []Warning) (raised, cleared []Warning) {
	current = slices.Clone(current)
	for i := range current {
		w := &current[i]
		w.Source, w.Subject, w.Text = source, clip(w.Subject, maxSubjectBytes), clip(w.Text, maxTextBytes)
	}
	known, perCode := l.value().Raised, map[string]int{}
	for _, w := range known {
		if w.Source == source && !slices.ContainsFunc(current, w.same) {
			cleared = append(cleared, w)
		} else {
			perCode[w.Code]++
		}
	}
	for _, w := range current {
		if perCode[w.Code] < maxPerCode && !slices.ContainsFunc(known, w.same) && !slices.ContainsFunc(raised, w.same) {
			perCode[w.Code]++
			raised = append(raised, w)
		}
	}
	return raised, cleared
}

// Update returns the log after the result of Compare. Applying that twice changes nothing.
func (l *Log) Update(at Time, raised, cleared []Warning) *Log {
	next := l.value()
	next.Raised = slices.Clone(next.Raised)
	var events []Event
	for _, w := range cleared {
		if i := slices.IndexFunc(next.Raised, w.same); i >= 0 {
			next.Raised = slices.Delete(next.Raised, i, i+1)
			events = append(events, Event{At: at, Kind: Health, Severity: Info, Subject: w.Code, Text: "cleared for " + w.Subject})
		}
	}
	for _, w := range raised {
		if !slices.ContainsFunc(next.Raised, w.same) {
			next.Raised = append(next.Raised, w)
			events = append(events, Event{At: at, Kind: Health, Severity: w.Severity, Subject: w.Code, Text: fmt.Sprintf("raised for %s: %s", w.Subject, w.Text)})
		}
	}
	if events == nil {
		return l
	}
	return next.Add(events...)
}
