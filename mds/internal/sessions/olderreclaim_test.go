package sessions

import (
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

func TestRankStopsAnOlderMountAtItsFirstLoss(t *testing.T) {
	for name, c := range map[string]struct {
		says         wire.Relocked
		creates      []bool // accepted
		unlink, data bool
	}{
		"no loss":                    {wire.RelockedAll, []bool{true}, true, true},
		"a refused create":           {wire.RelockedAll, []bool{false}, false, true},
		"a lost lock":                {wire.RelockedNotAll, nil, false, false},
		"a lock on a refused create": {wire.RelockedNotAll, []bool{true, false}, false, true},
		"a current mount":            {wire.RelockedByProgram, []bool{false}, true, true},
	} {
		s := &Session{}
		for _, accepted := range c.creates {
			s.NoteReclaim(wire.OpCreate, accepted)
		}
		may := func(op wire.Op) bool { return new(Absences).MayRestore(s, &wire.Request{Op: op, Relocked: c.says}) }
		if may(wire.OpUnlink) != c.unlink || may(wire.OpOpen) != c.data {
			t.Errorf("%s: unlink %v, data %v", name, may(wire.OpUnlink), may(wire.OpOpen))
		}
	}
}
