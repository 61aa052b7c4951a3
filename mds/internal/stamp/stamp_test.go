package stamp

import (
	"testing"

	"github.com/capstan-fs/capstan/journal"
)

func TestOnlyTheAuthorSeesAnUpdateEarly(t *testing.T) {
	var o Object
	for _, c := range []struct {
		author           uint64
		pos, reply, want journal.Pos
	}{{1, 10, 0, 0}, {1, 20, 5, 5}, {2, 30, 0, 20}, {2, 40, 0, 20}, {0, 50, 0, 50}} {
		o.Update(c.pos, c.author, c.reply)
		if o.For(c.author) != c.want || o.For(9) != c.pos {
			t.Errorf("%+v: the author waits for %d, others for %d", c, o.For(c.author), o.For(9))
		}
	}
}

func TestQueueThatNeverEmptiesKeepsOrderAndStaysSmall(t *testing.T) {
	var q Queue[journal.Pos]
	var next journal.Pos
	for pos := range journal.Pos(1000) {
		q.Hold(pos, pos+3, pos)
		q.Release(pos, func(v journal.Pos) {
			if v != next || v+3 != pos {
				t.Fatalf("item %d left at %d", v, pos)
			}
			next++
		})
	}
	if q.Len() != 3 || cap(q.items) > 16 {
		t.Errorf("%d items in %d slots", q.Len(), cap(q.items))
	}
}
