package inspect

import (
	"testing"
	"time"
)

func TestALongNumberIsNoAge(t *testing.T) {
	now := time.Date(2026, 12, 30, 12, 0, 0, 0, time.UTC)
	for text, want := range map[string]string{"20261229": "2026-12-29 00:00:00", "3600": "2026-12-30 11:00:00", "20261399": "", "1767052800": ""} {
		got, err := ParseTime(text, now)
		if (err != nil) != (want == "") || err == nil && got.Format(time.DateTime) != want {
			t.Errorf("%s gives %v and %v, want %q", text, got, err, want)
		}
	}
}
