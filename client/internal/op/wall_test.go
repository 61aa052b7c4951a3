package op

import (
	"testing"
	"time"

	"github.com/rs/zerolog"
)

func TestOnlyASlowClockGivesWayToTheAgreedTime(t *testing.T) {
	const day = 24 * time.Hour
	for _, c := range []struct {
		rankAhead, want time.Duration
		agreed          bool
	}{{day, day, true}, {day, 0, false}, {-day, 0, true}} {
		e := NewEnv(zerolog.Nop(), func() int64 { return 1 })
		began := time.Now()
		e.NoteRankTime(began.Add(c.rankAhead), c.agreed)
		if got := time.Unix(e.Wall().Sec, 0).Sub(began).Round(day); got != c.want {
			t.Errorf("%+v: files get a time that is %v ahead", c, got)
		}
	}
}
