package objecter

import (
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

func TestIdleConnectionsAreClosed(t *testing.T) {
	o, _, osds := setup(t)
	ch := submit(o, "slow")
	first := <-osds[0].got
	o.closeIdle()
	o.closeIdle() // it has an open operation
	first.answer(&wire.OSDReply{})
	if r := <-ch; r.err != nil || o.Stats().Resent != 0 {
		t.Fatalf("%v, %+v", r.err, o.Stats())
	}
	o.closeIdle()
	ch = submit(o, "later")
	second := <-osds[0].got
	second.answer(&wire.OSDReply{})
	if r := <-ch; r.err != nil || second.c == first.c {
		t.Errorf("error %v, the idle connection is still used: %v", r.err, second.c == first.c)
	}
}
