package objio

import (
	"fmt"
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/wire"
)

type durableAt journal.Pos

func (d *durableAt) Durable() journal.Pos { return journal.Pos(*d) }

func TestMutationsWaitInOrderAndReadsDoNot(t *testing.T) {
	var log durableAt
	var sent []string
	c := New(&log, 3, func(op Op) { sent = append(sent, fmt.Sprint(op.Obj.Name, op.Barrier)) })
	c.Do(10, wire.ObjectID{Name: "a"}, []wire.ObjOp{{Kind: wire.ObjStat}, {Kind: wire.ObjRemove}}, Ignore)
	c.RaiseBarrier(4)
	c.Do(0, wire.ObjectID{Name: "b"}, []wire.ObjOp{{Kind: wire.ObjRemove}}, Ignore)
	c.Release()
	c.RaiseBarrier(2)
	c.Do(10, wire.ObjectID{Name: "c"}, []wire.ObjOp{{Kind: wire.ObjStat}}, Ignore)
	log = 10
	c.Release()
	if !slices.Equal(sent, []string{"c4", "a3", "b4"}) || c.Waiting() {
		t.Errorf("sent %v", sent)
	}
}

func TestReadKeysContinuesAShortAnswerAndIgnoresDuplicates(t *testing.T) {
	var sent []Op
	c := New(new(durableAt), 0, func(op Op) { sent = append(sent, op) })
	got, ended := map[string][]byte{}, 0
	ReadKeys(c, wire.ObjectID{}, []string{"a", "b", "c"}, got, func(uint32) { ended++ })
	for i := 0; i < len(sent); i++ {
		keys := sent[i].Ops[0].Keys
		for range 2 {
			c.Answer(sent[i].Token, 0, []wire.ObjResult{{Pairs: []wire.KV{{Key: keys[0]}}, More: len(keys) > 1}})
		}
	}
	if len(got) != 3 || ended != 1 {
		t.Errorf("read %v, ended %d times", got, ended)
	}
}
