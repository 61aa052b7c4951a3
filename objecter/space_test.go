package objecter

import (
	"testing"
	"time"

	"github.com/capstan-fs/capstan/wire"
)

// A smaller write than the refused one must wait until the refusal has ended, and then somebody must ask for it.
func TestAWriteThatWaitsForARefusalToEndWakesTheRenewals(t *testing.T) {
	running, _, _ := spreader(t)
	m, obj := running.grants.members.Load().m, wire.ObjectID{Pool: 1, Name: "x"}
	refused := &osdAccount{account: account{refusal: SpaceFull, refusedUntil: time.Now().Add(time.Hour), asked: wire.SpaceRequest{Need: 100}}}
	var o Objecter // nothing takes its kicks
	o.grants.init(m)
	o.grants.members.Load().byPG.Store(m.PGOf(obj), []*osdAccount{refused})
	if state, _ := o.Space(obj, 10, 100); state != SpacePending || len(o.grants.kick) == 0 {
		t.Errorf("the write is in state %v, and has caused %d kicks", state, len(o.grants.kick))
	}
}
