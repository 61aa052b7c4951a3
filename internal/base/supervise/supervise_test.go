package supervise

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"
)

func TestRestartsBackOffUntilAChildStaysUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var pauses []time.Duration
		ended := time.Now()
		c := Start("child", func(context.Context) ([]string, error) {
			if pauses = append(pauses, time.Since(ended)); len(pauses) == 9 {
				time.Sleep(time.Minute)
			}
			ended = time.Now()
			return nil, errors.New("crashed")
		}, nil, zerolog.Nop())
		time.Sleep(time.Hour)
		if err := Stop(c); err != nil {
			t.Fatal(err)
		}
		if got, want := fmt.Sprint(pauses[:10]), "[0s 500ms 1s 2s 4s 8s 16s 30s 30s 500ms]"; got != want {
			t.Errorf("pauses are %s, want %s", got, want)
		}
	})
}
