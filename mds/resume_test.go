package mds

import (
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/wire"
)

// resumeAs sends m as the given instance. The result is filled in when the reply arrives.
func (c *capClient) resumeAs(instance wire.Instance, m wire.SessionResume) *wire.SessionResumed {
	reply := &wire.SessionResumed{}
	c.deafTo = func(m wire.Message) bool {
		resumed, ok := m.(*wire.SessionResumed)
		if ok {
			*reply = *resumed
		}
		return ok || m.WireType() == wire.TCapGrant
	}
	c.inst, m.Instance, m.Attempt = instance, instance, 1
	c.send(0, &m)
	return reply
}

func TestResumeWaitsForTheFenceAndReportsAppliedRequests(t *testing.T) {
	w := newCapWorld(t)
	c := w.client("c1")
	file := c.create("f", caps.FileWr|caps.FileBuffer)
	made := c.must(wire.Request{Op: wire.OpMkdir, Ino: wire.RootIno, Name: "d", Mode: 0o40755})
	old := c.inst
	w.noFence = true
	reply := c.resumeAs(old.Successor(), wire.SessionResume{Open: []wire.Ino{file}, InFlight: []wire.Tid{made.Tid, made.Tid + 1}})
	if reply.Attempt != 0 || len(w.blocks) != 1 || w.blocks[0].Instance != old {
		t.Fatalf("before the fence: reply %+v, fences asked for %v", reply, w.blocks)
	}
	w.fence(old)
	w.run()
	if want := []wire.AppliedRequest{{Tid: made.Tid, Ino: made.Target.Ino}}; !reply.Known || !slices.Equal(reply.Applied, want) {
		t.Fatalf("reply %+v, want %v applied", reply, want)
	}
	if got := w.r.cache.Inode(file).Caps.Get(old.Nonce).Issued; got != caps.Pin {
		t.Errorf("the open file has caps %v, want a pin", got)
	}
	if n := w.r.cache.Inode(made.Target.Ino).Caps.Len(); n != 0 {
		t.Errorf("the directory has %d caps, want none", n)
	}

	w.crash(6) // the next rank must not take the session for that of the fenced instance
	c.send(0, &wire.Reconnect{Instance: c.inst, Last: true})
	if c.recon == nil || !c.recon.Known {
		t.Errorf("reconnect after a failover: %+v, evicted for %q", c.recon, c.gone)
	}
}

func TestResumeKeepsLocksAndListedPlaces(t *testing.T) {
	w := newLockWorld(t, 1, "c1", "c2")
	c, other := w.order[0], w.order[1]
	w.lock("holder", c, 0, 1, wire.LockWrite, true)
	w.lock("abandoned", c, 0, 2, wire.LockWrite, true)
	w.lock("first", c, 0, 3, wire.LockWrite, true)
	w.lock("second", other, 0, 4, wire.LockWrite, true)
	c.resumeAs(c.inst.Successor(), wire.SessionResume{InFlight: []wire.Tid{w.asked["first"].tid}})
	w.lock("first", c, 0, 3, wire.LockWrite, true)
	w.is("first", "waits")
	w.unlock("holder")
	w.is("first", "holds")
	w.is("second", "waits")
}

func TestAPredecessorCannotResume(t *testing.T) {
	w := newCapWorld(t)
	c := w.client("c1")
	old := c.inst
	if reply := c.resumeAs(old.Successor(), wire.SessionResume{Clean: true}); !reply.Known {
		t.Fatal("the successor was refused")
	}
	if reply := c.resumeAs(old, wire.SessionResume{}); reply.Attempt == 0 || reply.Known || len(w.blocks) > 0 {
		t.Errorf("reply %+v and fences %v, want a refusal and none", reply, w.blocks)
	}
}
