package claims

import (
	"testing"

	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

func TestOnlyAChangeOfItsFilesOvertakesAWriter(t *testing.T) {
	const session, fence, written, other = 7, 10, 100, 101
	l := New()
	absence := &record.Claims{Absent: []record.Absence{{Instance: wire.Instance{Nonce: session}, Fence: fence}}}
	l.Apply(absence)
	l.NoteWriter(written, session)
	change := func(ino wire.Ino, barrier wire.Epoch) {
		l.NoteChange(ino, func(fence wire.Epoch) bool { return barrier >= fence })
	}
	expect := func(when string, buffered wire.Ino, want bool) {
		t.Helper()
		if got := l.Overtaken(session, func(ino wire.Ino) bool { return ino == buffered }); got != want {
			t.Errorf("%s: overtaken %t", when, got)
		}
	}
	change(other, fence)
	change(written, fence-1)
	expect("after a change of another file, and its own", other, false)
	expect("while another client has the file buffered", written, true)
	change(written, fence)
	l.Apply(absence) // as when it gets an heir
	expect("after another client's change", other, true)
	l.Apply(&record.Claims{Ended: []uint64{session}})
	change(written, fence)
	expect("after its return", written, false)
}
