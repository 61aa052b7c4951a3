package logs

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// disk takes a while for each write, and has room for so many bytes.
type disk struct {
	text  strings.Builder
	delay time.Duration
	room  int
}

func (d *disk) Write(p []byte) (int, error) {
	time.Sleep(d.delay)
	n := min(len(p), d.room-d.text.Len())
	d.text.Write(p[:n])
	if n < len(p) {
		return n, syscall.ENOSPC
	}
	return n, nil
}

func queueTo(d *disk) *queue {
	return &queue{out: d, notice: func(n int) []byte { return fmt.Appendf(nil, "dropped %d\n", n) }}
}

func write(t *testing.T, q *queue, line string) {
	t.Helper()
	if _, err := fmt.Fprintln(q, line); err != nil {
		t.Fatal(err)
	}
}

func TestALineIsWrittenBeforeItsCallerCanPanic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &disk{delay: time.Millisecond, room: 100}
		write(t, queueTo(d), "last")
		if d.text.String() != "last\n" {
			t.Errorf("got %q", d.text.String())
		}
	})
}

func TestABlockedLogKeepsTheNewestLinesAndCountsTheOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &disk{delay: time.Hour, room: 2 * maxQueuedBytes}
		q := queueTo(d)
		began := time.Now()
		for i := range 10 {
			write(t, q, fmt.Sprintf("%-*d", maxQueuedBytes/4-1, i))
		}
		q.flush(flushLimit)
		if waited := time.Since(began); waited != maxWait+flushLimit {
			t.Errorf("waited for %v", waited)
		}
		q.flush(24 * time.Hour)
		if got := strings.Join(strings.Fields(d.text.String()), " "); got != "0 dropped 5 6 7 8 9" {
			t.Errorf("got %q", got)
		}
	})
}

func TestASlowLogTakesASmallShareOfTheTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const lines = 100
		d := &disk{delay: maxWait / 2, room: 2 * lines}
		q := queueTo(d)
		began := time.Now()
		for range lines {
			write(t, q, "x")
			time.Sleep(maxWait)
		}
		q.flush(flushLimit)
		all := time.Since(began)
		if waited := all - lines*maxWait; waited > maxWait+all/waitShare || d.text.Len() != d.room {
			t.Errorf("waited for %v of %v, and wrote %d bytes", waited, all, d.text.Len())
		}
	})
}

func TestAFullLogResumesOnANewLine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &disk{room: 2}
		q := queueTo(d)
		write(t, q, "first")
		write(t, q, "second")
		d.room = 100
		write(t, q, "third")
		if d.text.String() != "fi\ndropped 2\nthird\n" {
			t.Errorf("got %q", d.text.String())
		}
	})
}
