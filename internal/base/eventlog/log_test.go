package eventlog

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"unicode/utf8"
)

func repeated(n int, kind Kind, subject func(i int) string) (events []Event) {
	for i := range n {
		events = append(events, Event{At: Time(100 + i), Kind: kind, Subject: subject(i)})
	}
	return events
}

func TestAFlappingDaemonErasesOnlyItsOwnHistory(t *testing.T) {
	first := (*Log)(nil).Add(Event{At: 1, Kind: OSD, Subject: "osd.1"}, Event{At: 2, Kind: Command, Subject: "key admin"})
	full := first.Add(repeated(2*PerKind, OSD, func(int) string { return "osd.2" })...)
	next := full.Add(Event{At: 1e6, Kind: OSD, Subject: "osd.3"})
	got := next.Find(Query{}).Events
	if len(got) != PerKind+1 || got[0].Subject != "osd.1" || got[len(got)-2].At != 100+2*PerKind-1 || got[len(got)-1].Subject != "osd.3" {
		t.Errorf("%d events from %v to %v", len(got), got[0], got[len(got)-1])
	}
	if before := full.Find(Query{}).Events; len(first.Find(Query{}).Events) != 2 || before[2].At != got[2].At-1 {
		t.Error("an older log has changed")
	}
	got = next.Add(repeated(PerKind, OSD, func(i int) string { return fmt.Sprint("osd.", i) })...).Find(Query{}).Events
	if len(got) != PerKind+1 || got[0].Kind != Command {
		t.Errorf("after many OSDs: %d events from %v", len(got), got[0])
	}
}

func TestTheLongestAnswerFitsAMessage(t *testing.T) {
	var log *Log
	for _, kind := range Kinds {
		events := repeated(PerKind, kind, func(int) string { return strings.Repeat("\x00", 999) })
		for i := range events {
			events[i].Text = events[i].Subject
		}
		log = log.Add(events...)
	}
	answer := log.Find(Query{Limit: 1e6})
	if b, err := json.Marshal(answer); err != nil || len(b) >= 16<<20 || answer.Older != len(Kinds)*PerKind-MaxLimit {
		t.Errorf("%d bytes, %d older: %v", len(b), answer.Older, err)
	}
	if text := clip(strings.Repeat("ü", maxTextBytes), maxTextBytes); !utf8.ValidString(text) || len(text) > maxTextBytes {
		t.Errorf("%q", text)
	}
}

func TestQueries(t *testing.T) {
	log := (*Log)(nil).Add(Event{At: 3, Kind: OSD}, Event{At: 1, Kind: Command}, Event{At: 2, Kind: OSD}, Event{At: 4, Kind: Mon})
	for want, q := range map[string]Query{"1234": {}, "23": {Since: 2, Until: 4}, "14": {Kinds: []Kind{Mon, Command}}, "34": {Limit: 2}} {
		got := ""
		for _, e := range log.Find(q).Events {
			got += fmt.Sprint(e.At)
		}
		if got != want {
			t.Errorf("%+v finds %s", q, got)
		}
	}
}

func TestWarningsAreLoggedWhenTheyBeginAndEnd(t *testing.T) {
	var log *Log
	var at Time
	see := func(source Source, current ...Warning) (texts []string) {
		at++
		raised, cleared := log.Compare(source, current)
		log = log.Update(at, raised, cleared).Update(at, raised, cleared)
		for _, e := range log.Find(Query{Since: at}).Events {
			texts = append(texts, e.Text)
		}
		return texts
	}
	var rack []Warning
	for i := range 100 {
		rack = append(rack, Warning{Code: "OSD_DOWN", Subject: fmt.Sprint("osd.", i), Text: "down"})
	}
	if got := see(FromMaps, rack[50:]...); len(got) != maxPerCode || got[0] != "raised for osd.50: down" {
		t.Errorf("half a rack: %q", got)
	}
	if got := append(see(FromMaps, rack...), see(FromDaemons)...); got != nil {
		t.Errorf("nothing has ended: %q", got)
	}
	if got := see(FromMaps); len(got) != maxPerCode || got[0] != "cleared for osd.50" || len(log.Raised) > 0 {
		t.Errorf("all are up: %q", got)
	}
}
