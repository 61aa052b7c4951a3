package purgelog

import (
	"testing"
	"time"
)

func TestProblems(t *testing.T) {
	const day = 24 * time.Hour
	now := time.Unix(1e9, 0)
	for _, c := range []struct {
		r    Record
		want string
	}{
		{Record{Ended: now.Add(-2 * day)}, ""},
		{Record{Ended: now.Add(-3 * day)}, "it has not run for 3d"},
		{Record{Began: now, Unfinished: now.Add(-day)}, ""},
		{Record{Began: now, Unfinished: now.Add(-3 * day)}, "no run has ended for 3d"},
		{Record{Ended: now, Error: "cause"}, "its last run has failed: cause"},
	} {
		c.r.EverySeconds = 24 * 3600
		if got := c.r.Problem(now); got != c.want {
			t.Errorf("%+v: got %q, want %q", c.r, got, c.want)
		}
	}
}

func TestOnlyOldListsExpire(t *testing.T) {
	now := time.Date(2027, 4, 2, 0, 0, 0, 0, time.UTC)
	for name, want := range map[string]bool{
		"scratch.2027-01-01T030000.000Z.gz": true,
		"scratch.2027-01-02T030000.000Z.gz": false,
		"scratch.2027-01-01T030000.000Z":    false,
		"notes.gz":                          false,
	} {
		if got := isExpired(name, now); got != want {
			t.Errorf("%s: %v", name, got)
		}
	}
}
