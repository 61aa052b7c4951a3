package objecter

import (
	"testing"
	"testing/synctest"

	"github.com/capstan-fs/capstan/wire"
)

func TestAChangeNamesTheOpenChangeBeforeIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, _, osds := setup(t)
		expect := func(tid uint64, after wire.Tid) gotOp {
			t.Helper()
			g := <-osds[0].got
			if g.tid != tid || g.op.After != after {
				t.Fatalf("got tid %d after %d, want %d after %d", g.tid, g.op.After, tid, after)
			}
			return g
		}
		for _, name := range []string{"x", "x", "other", "x", "x"} {
			submit(o, name)
		}
		expect(1, 0)
		expect(2, 1).answer(&wire.OSDReply{Status: wire.OSDFull, Errno: 28})
		expect(3, 0)
		expect(4, 2).answer(&wire.OSDReply{Status: wire.OSDWrong, Epoch: 1})
		expect(5, 4)

		expect(4, 1) // 2 will never be logged
		expect(5, 4) // without waiting for its refusal
	})
}
