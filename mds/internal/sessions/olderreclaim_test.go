package sessions

import (
	"testing"

	"github.com/capstan-fs/capstan/mds/internal/claims"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

func TestRankStopsAnOlderMountAtItsFirstLoss(t *testing.T) {
	const evicted, heir = 1, 2
	for name, c := range map[string]struct {
		says         wire.Relocked
		creates      []bool // accepted
		contested    bool   // is a file that it was writing
		unlink, data bool
	}{
		"no loss":                    {wire.RelockedAll, []bool{true}, false, true, true},
		"a refused create":           {wire.RelockedAll, []bool{false}, false, false, true},
		"a lost lock":                {wire.RelockedNotAll, nil, false, false, false},
		"a lock on a refused create": {wire.RelockedNotAll, []bool{true, false}, false, false, true},
		"data that it will lose":     {wire.RelockedAll, []bool{true}, true, false, true},
		"a current mount":            {wire.RelockedByProgram, []bool{false}, true, true, true},
	} {
		x := &Absences{ledger: claims.New()}
		x.ledger.Apply(&record.Claims{Absent: []record.Absence{{Instance: wire.Instance{Nonce: evicted}, Fence: 1, Heir: heir}}})
		x.ledger.NoteWriter(100, evicted)
		s := &Session{}
		s.Instance.Nonce = heir
		for _, accepted := range c.creates {
			s.NoteReclaim(wire.OpCreate, accepted)
		}
		may := func(op wire.Op) bool {
			return x.MayRestore(s, &wire.Request{Op: op, Relocked: c.says}, func(wire.Ino) bool { return c.contested })
		}
		if may(wire.OpUnlink) != c.unlink || may(wire.OpRename) != c.unlink || may(wire.OpOpen) != c.data {
			t.Errorf("%s: unlink %v, rename %v, data %v", name, may(wire.OpUnlink), may(wire.OpRename), may(wire.OpOpen))
		}
	}
}
