package inspect

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/base/eventlog"
	"github.com/capstan-fs/capstan/internal/base/printable"
	"github.com/capstan-fs/capstan/internal/base/units"
)

// Events reads the monitors' event log.
func Events(ctx context.Context, e *connect.Env, q eventlog.Query) (answer eventlog.Answer, err error) {
	query, err := json.Marshal(q)
	if err != nil {
		return answer, err
	}
	reply, err := e.MonCommand(ctx, "events", string(query))
	switch {
	case err == nil:
		err = json.Unmarshal(reply, &answer)
	case strings.HasPrefix(err.Error(), "unknown command"):
		err = errors.New("the monitors keep events from version 0.3.0 on: upgrade them, and run `capstan mon finalize`")
	}
	return answer, err
}

// EventsText has a line for each event, with times in the given zone.
func EventsText(events []eventlog.Event, zone *time.Location) string {
	var b strings.Builder
	for _, e := range events {
		printable.Writef(&b, "%s  %-5s  %-15s  %s\n", e.At.Std().In(zone).Format(time.DateTime), string(e.Severity), e.Subject, e.Text)
	}
	return b.String()
}

// ParseTime reads a point in time: how long ago it was, a date with or without a time of day, or a
// time of day in the last 24 hours. Without a zone of its own it is in that of now.
func ParseTime(text string, now time.Time) (time.Time, error) {
	for _, layout := range []string{time.RFC3339, time.DateTime, "2006-01-02T15:04:05", "2006-01-02 15:04", "2006-01-02T15:04",
		time.DateOnly, "20060102"} {
		if t, err := time.ParseInLocation(layout, text, now.Location()); err == nil {
			return t, nil
		}
	}
	for _, layout := range []string{time.TimeOnly, "15:04"} {
		if clock, err := time.Parse(layout, text); err == nil {
			t := time.Date(now.Year(), now.Month(), now.Day(), clock.Hour(), clock.Minute(), clock.Second(), 0, now.Location())
			if t.After(now) {
				t = t.AddDate(0, 0, -1)
			}
			return t, nil
		}
	}
	parseAge := units.Duration
	if len(text) >= len("YYYYMMDD") { // so many digits are more likely a date or a Unix time than seconds
		parseAge = units.DurationWithUnit
	}
	if ago, err := parseAge(text); err == nil && ago >= 0 {
		return now.Add(-ago), nil
	}
	return time.Time{}, fmt.Errorf("%q is no time: write 12h, 22:00, 2026-03-01 or \"2026-03-01 22:00\"", text)
}
