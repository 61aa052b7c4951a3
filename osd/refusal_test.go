package osd

import (
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/osd/internal/object"
	"github.com/capstan-fs/capstan/wire"
)

// A rank has several writes of one object in flight. If the first is held up and runs last, it undoes
// the second, although both are acknowledged.
func TestAChangeDoesNotOvertakeAnEarlierOne(t *testing.T) {
	for name, firstEpoch := range map[string]wire.Epoch{"dropped with its interval": 2, "behind a barrier": 4} {
		t.Run(name, func(t *testing.T) {
			w := newTrio(t)
			write := func(tid wire.Tid, epoch wire.Epoch, data string) {
				w.osds[0].Step(&Event{Kind: EvOp, Now: w.now, Conn: 1, Tid: tid, From: clientNumber(1), Data: []byte(data),
					Msg: &wire.OSDOp{Epoch: epoch, Oldest: 1, After: tid - 1, PG: testPG, Object: "o",
						Ops: []wire.ObjOp{{Kind: wire.ObjWriteFull, DataLen: uint32(len(data))}}}})
			}
			w.lead(2, 0)
			write(1, firstEpoch, "old")
			w.lead(3, 0)
			write(2, 2, "new")
			w.run(40)
			w.lead(4, 0)
			write(1, 4, "old")
			write(2, 4, "new")
			w.run(40)
			w.all("o", "new")
		})
	}
}

func TestAMemberStoresTheEntriesBeforeAMalformedOne(t *testing.T) {
	w := newTrio(t)
	w.put("o", "hello")
	w.lose = func(_ wire.OSDID, m wire.Message) bool {
		if repl, ok := m.(*wire.Repl); ok && len(repl.Entries) > 0 {
			repl.Entries = append(slices.Clip(repl.Entries), wire.ReplEntry{Rec: []byte("malformed")})
		}
		return false
	}
	w.send(testPG, 1, "o", bang)
	w.run(1)
	w.lose = nil
	w.put("other", "its acknowledgement covers the append")
	w.all("o", "hello!")
}

func TestStepsThatMustStandAloneFailInAVector(t *testing.T) {
	w := newTrio(t)
	w.put("o", "hello")
	for _, step := range []wire.ObjOp{{Kind: wire.ObjTrim, Off: 1}, {Kind: wire.ObjAcceptLoss}} {
		if r := w.op("o", wire.ObjOp{Kind: wire.ObjStat}, step); r.Msg.Errno != object.EINVAL {
			t.Errorf("%v was skipped with errno %d", step.Kind, r.Msg.Errno)
		}
	}
}
