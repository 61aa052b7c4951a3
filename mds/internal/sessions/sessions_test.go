package sessions

import (
	"testing"

	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

func TestCompletedSetBlamesTheClientOnlyIfItCouldAcknowledge(t *testing.T) {
	for _, unfinished := range []bool{false, true} {
		var c Completed
		for tid := range wire.Tid(maxCompleted + 1) {
			c.Add(record.Completed{Tid: tid, Ino: 9}, func() bool { return unfinished })
		}
		if c.Overfull() == unfinished {
			t.Errorf("unfinished %v: overfull %v", unfinished, c.Overfull())
		}
		c.Acknowledge(wire.ReadTid)
		c.Acknowledge(maxCompleted)
		if ino, found := c.Find(maxCompleted); !found || ino != 9 || cap(c.list) > minShare {
			t.Errorf("found %v, %d members in %d slots", found, c.Len(), cap(c.list))
		}
	}
}
