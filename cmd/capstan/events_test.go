package main

import (
	"testing"
	"time"

	"github.com/capstan-fs/capstan/internal/testkit/errtest"
)

func TestEventTimes(t *testing.T) {
	now := time.Date(2026, 3, 2, 8, 30, 0, 0, time.FixedZone("", 3600))
	for text, want := range map[string]string{
		"12h": "2026-03-01 19:30:00", "1d": "2026-03-01 07:30:00", "22:00": "2026-03-01 21:00:00", "06:00:05": "2026-03-02 05:00:05",
		"2026-02-01": "2026-01-31 23:00:00", "2026-02-01 12:00": "2026-02-01 11:00:00", "2026-02-01T12:00:00Z": "2026-02-01 12:00:00",
	} {
		if q, err := eventQuery(text, "", nil, now); err != nil || q.Since.Std().UTC().Format(time.DateTime) != want {
			t.Errorf("%s is %v: %v", text, q.Since.Std().UTC(), err)
		}
	}
	_, err := eventQuery("", "last night", nil, now)
	errtest.Contains(t, err, "--until", "last night", "12h")
	_, err = eventQuery("1h", "2h", nil, now)
	errtest.Contains(t, err, "before --since")
	_, err = eventQuery("", "", []string{"disk"}, now)
	errtest.Contains(t, err, "disk", "osd")
}
