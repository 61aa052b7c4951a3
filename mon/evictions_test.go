package mon

import (
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

func (c *site) finalize() {
	c.l.eff = Effects{}
	c.l.submit(&Finalize{Level4: true, Level7: true}, request{})
	c.carryOut(c.l.eff)
}

func (c *site) evict(client int) {
	c.step(Message{Msg: &wire.BlocklistAdd{Instance: inst(wire.KindClient, client, 1), Reason: "silent"}})
}

func TestEvictionsShareEpochs(t *testing.T) {
	c := newSite(t, 5, 64)
	c.finalize()
	c.settle(120 * second)
	c.cost = cost{}
	c.evict(0)
	if len(c.s.OSD.Blocklist) != 1 {
		t.Fatal("a lone eviction waits")
	}
	for client := 1; client < 2000; client++ { // they arrive within a second
		c.evict(client)
		if client%200 == 0 {
			c.advance()
		}
	}
	for range maxUrgent / tick {
		c.advance()
	}
	if len(c.s.OSD.Blocklist) != 2000 || c.epochs > 4 {
		t.Errorf("%d evictions took %d epochs", len(c.s.OSD.Blocklist), c.epochs)
	}
}

func TestABatchOfEvictionsNeedsLevel7AndLogsEachOnce(t *testing.T) {
	batch := &Batch{}
	for _, client := range []int{1, 2, 1} {
		batch.Records = append(batch.Records, EncodeChange(&Block{Instance: inst(wire.KindClient, client, 1)}))
	}
	old := bootstrapped(t)
	old.Policy = &Policy{}
	if _, err := old.Apply(batch); err == nil {
		t.Error("a monitor accepts a batch that one of 0.6.0 refuses")
	}
	old.Policy = &Policy{KeepsFormer: true}
	next, err := old.Apply(batch)
	if err != nil || next.OSD.Epoch != old.OSD.Epoch+1 || len(next.OSD.Blocklist) != 2 {
		t.Fatalf("epoch %d follows %d, and fences %v: %v", next.OSD.Epoch, old.OSD.Epoch, next.OSD.Blocklist, err)
	}
	if events := next.Logged(old, batch, 1).Events.Sections[0].Events; len(events) != 2 {
		t.Errorf("the events are %v", events)
	}
}
