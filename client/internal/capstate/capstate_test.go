package capstate

import (
	"slices"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/wire"
)

func TestRegainBacksOffWhileFsDoesNotLast(t *testing.T) {
	const ms = int64(time.Millisecond)
	var d Regain
	changing := false
	attempts := func(from, to int64) (at []int64) {
		d.Lost(from * ms)
		for ; from < to; from++ {
			if d.Due(from*ms, changing) {
				at = append(at, from)
				d.Lost(from * ms)
			}
		}
		return at
	}
	if got, want := attempts(1000, 1400), []int64{1020, 1060, 1140, 1300}; !slices.Equal(got, want) {
		t.Errorf("in a busy directory: attempts at %v ms, want %v", got, want)
	}
	if got, want := attempts(20000, 20030), []int64{20020}; !slices.Equal(got, want) {
		t.Errorf("after Fs has lasted: attempts at %v ms, want %v", got, want)
	}
	changing = true
	if len(attempts(30000, 30090)) != 0 {
		t.Error("an attempt beside the host's own changes")
	}
}

func TestDutyOfAMessage(t *testing.T) {
	const read, write = caps.Pin | caps.FileRd, caps.Pin | caps.FileRd | caps.FileWr
	var c Cap
	for i, step := range []struct {
		pending       caps.Bits
		owe, revoking bool
		duty          Duty
		issued        caps.Bits
		applied       uint32
	}{
		{write, false, false, Settled, write, 1},
		{write, true, false, Confirm, write, 2},
		{read, false, false, Revoke, write, 2},
		{caps.Pin, true, true, Defer, write, 2},
	} {
		c.revoking = step.revoking
		_, duty := c.Apply(&wire.Cap{ID: 1, Seq: uint32(i + 1), Pending: step.pending}, step.owe)
		if duty != step.duty || c.Issued() != step.issued || c.Applied() != step.applied {
			t.Errorf("message %d: duty %d and %+v", i+1, duty, c)
		}
	}
}
