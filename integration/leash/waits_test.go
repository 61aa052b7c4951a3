package leash

import (
	"testing"
	"time"

	"github.com/capstan-fs/capstan/internal/testkit"
)

func TestWaitsOfAPartEndAtTheDeadlineOfTheWhole(t *testing.T) {
	Hold(t, 2*time.Minute, nil)
	t.Run("part", func(t *testing.T) {
		if left := testkit.TimeLeft(t); left >= 2*time.Minute {
			t.Errorf("its waits have %v", left)
		}
	})
}
