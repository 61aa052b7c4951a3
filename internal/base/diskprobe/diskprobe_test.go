package diskprobe

import (
	"errors"
	"io/fs"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"
)

func TestOnlyAFaultOfTheDiskCountsAsAWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p Probe
		for i, step := range []struct {
			err  error
			wait time.Duration
		}{
			{unix.ENOSPC, 0},
			{unix.EMFILE, 0},
			{&fs.PathError{Err: unix.EIO}, probeEvery},
			{unix.EROFS, 2 * probeEvery},
			{nil, 0},
		} {
			err := p.measure(func() error { return step.err })
			time.Sleep(probeEvery)
			if wait, latency := p.Times(); wait != step.wait || latency != 0 || !errors.Is(err, step.err) {
				t.Errorf("probe %d (%v): the wait is %v and the latency %v", i, err, wait, latency)
			}
		}
	})
}
