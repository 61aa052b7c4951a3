package connect

import (
	"encoding/json"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/capstan-fs/capstan/mon"
)

func TestCommandsWaitForANewLeaderToLearnVersions(t *testing.T) {
	unknown := &mon.Refused{Errno: mon.EAGAIN, Text: "the version of osd.5 is not known yet; try again"}
	other := &mon.Refused{Errno: mon.EAGAIN, Text: "osd.5 is up: stop it first"}
	for _, c := range []struct {
		refusal error
		times   int
		want    error
	}{{unknown, 3, nil}, {unknown, 100, unknown}, {other, 1, other}} {
		synctest.Test(t, func(t *testing.T) {
			sent := 0
			_, err := awaitVersions(t.Context(), func() (json.RawMessage, error) {
				sent++
				if sent <= c.times {
					return nil, c.refusal
				}
				return json.RawMessage("{}"), nil
			})
			if !errors.Is(err, c.want) {
				t.Errorf("after %d times %q: got %v, want %v", c.times, c.refusal, err, c.want)
			}
		})
	}
}
