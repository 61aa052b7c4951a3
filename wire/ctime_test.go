package wire

import "testing"

func TestACtimeInTheFutureStillMoves(t *testing.T) {
	now := Time{Sec: 100, Nsec: 5}
	for old, want := range map[Time]Time{
		{Sec: 99}:                     now,
		{Sec: 101}:                    {Sec: 101}, // clocks may differ so much
		{Sec: 500}:                    {Sec: 500, Nsec: 1},
		{Sec: 500, Nsec: 999_999_999}: {Sec: 501},
	} {
		if got := NextCtime(old, now); got != want {
			t.Errorf("after %v comes %v, want %v", old, got, want)
		}
	}
}
