package lockcert

import (
	"syscall"
	"testing"

	"github.com/anishathalye/porcupine"
	"golang.org/x/sys/unix"
)

// Worker 0 asks to rename x to y without replacing from time 10 to 20, and gets EEXIST.
func TestRefusedRenameNeedsItsSourceAndThenItsTarget(t *testing.T) {
	const x, y = "n/d0/x", "n/d0/y"
	at := func(when int64, s Step) Event { return Event{Step: s, Worker: 1, Call: when, Ret: when + 1} }
	link := func(name string) Step { return Step{Op: "symlink", P: name, Data: "to " + name} }
	refused := Event{Step: Step{Op: "rename", P: x, Q: y, Flags: unix.RENAME_NOREPLACE}, Errno: syscall.EEXIST, Call: 10, Ret: 20}
	for name, c := range map[string]struct {
		others []Event
		legal  bool
	}{
		"both exist":                   {[]Event{at(1, link(x)), at(3, link(y))}, true},
		"moved between the lookups":    {[]Event{at(1, link(x)), at(15, rename(x, y))}, true},
		"moved before the call":        {[]Event{at(1, link(x)), at(5, rename(x, y))}, false},
		"moved after the call":         {[]Event{at(1, link(x)), at(25, rename(x, y))}, false},
		"moved the other way":          {[]Event{at(1, link(y)), at(15, rename(y, x))}, false},
		"the target has never existed": {[]Event{at(1, link(x))}, false},
	} {
		hist, _ := operations(append(c.others, refused), nil)
		if got := porcupine.CheckOperations(nameModel(), hist); got != c.legal {
			t.Errorf("%s: legal is %v, want %v", name, got, c.legal)
		}
	}
}
