package author

import (
	"errors"
	"os/exec"
	"syscall"
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

var before, lossTime = wire.Time{Sec: 1}, wire.Time{Sec: 2}

func TestStopsAreBoundedAndForgetNobody(t *testing.T) {
	var s Stops
	for session := range uint32(2 * maxStops) {
		s.Add(&Processes{}, Author{UID: 1, Session: session + 1}, 0, lossTime)
	}
	last := Author{UID: 1, Session: 2*maxStops - 1}
	if len(s.list) != maxStops || !s.Protect(before, last) || s.Protect(lossTime, last) || s.Protect(before, Author{UID: 2, Session: 1}) {
		t.Errorf("%d stops, which end with %+v", len(s.list), s.list[len(s.list)-1])
	}
	if s.AcceptFor(2) != 0 || s.AcceptFor(1) != maxStops || s.Any() {
		t.Error("a user must end their own stops, and no others")
	}
}

func TestAStopEndsWithItsSession(t *testing.T) {
	cmd := exec.Command("cat")
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	input, err := cmd.StdinPipe()
	if err = errors.Join(err, cmd.Start()); err != nil {
		t.Fatal(err)
	}
	var s Stops
	loser, library := Author{UID: 1, Thread: uint32(cmd.Process.Pid)}.WithSession(), Author{UID: 2, Session: 1 << 30}
	s.Add(&Processes{}, loser, 0, lossTime)
	s.Add(&Processes{}, library, 0, lossTime)
	if err := s.Sweep(); err != nil || !s.Protect(before, loser) {
		t.Errorf("a running program is no longer stopped: %v", err)
	}
	if err := errors.Join(input.Close(), cmd.Wait(), s.Sweep()); err != nil || s.Protect(before, loser) || !s.Protect(before, library) {
		t.Errorf("after the end of the session: %+v, %v", s.list, err)
	}
}
