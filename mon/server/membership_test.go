package server_test

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/mon/server"
	"github.com/capstan-fs/capstan/wire"
)

func TestMonitorsAreAddedAndRemovedLive(t *testing.T) {
	q := newTrio(t)
	all := q.mons
	q.mons = all[:1]
	q.start("a")
	c := client(t, q.net.from("client"), "mem:mon.a")
	command := func(line, refusal string) {
		t.Helper()
		args, err := json.Marshal(strings.Fields(line))
		if err != nil {
			t.Fatal(err)
		}
		m, err := c.Call(within(t), &wire.MonCommand{Args: args})
		if err != nil {
			t.Fatalf("%s: %v", line, err)
		}
		r := m.(*wire.MonCommandReply)
		repeated := strings.HasPrefix(r.Text, "no monitor") // after an election
		if !repeated && ((r.Errno == 0) != (refusal == "") || !strings.Contains(r.Text, refusal)) {
			t.Fatalf("%s: got %q, want %q", line, r.Text, refusal)
		}
	}
	mustFence(t, c, 1)
	command("mon rm a", "last monitor")
	command("mon add b mem:mon.a mem:raft.b", "exists")
	command("mon add b mem:mon.b mem:raft.b", "")
	command("mon add c mem:mon.c mem:raft.c", "")
	command("mon rm a", "no quorum") // the others have not started
	q.mons = all
	q.start("b", "c")
	q.waitVoter("b")
	q.waitVoter("c")

	q.stop("c")
	command("mon rm b", "no quorum")
	command("mon rm c", "")
	command("mon rm a", "")
	select {
	case err := <-q.up["a"].Failed():
		if !errors.Is(err, server.ErrRemoved) {
			t.Fatal(err)
		}
	case <-within(t).Done():
		t.Fatal("the removed monitor keeps running")
	}
	q.stop("a")
	// The core, which answers `server ls` and `mon dump`, must see what the shell has committed.
	command("mon add c mem:mon.c mem:raft.c", "")
	command("mon rm c", "")
	dump, err := c.Call(within(t), &wire.MonCommand{Args: []byte(`["mon","dump"]`)})
	if r, ok := dump.(*wire.MonCommandReply); err != nil || !ok || strings.Contains(string(r.JSON), "mon.c") {
		t.Errorf("after its removal, mon.c is in %s (%v)", dump, err)
	}
	mustFence(t, c, 2) // the client was given only the address of mon.a
	if s := q.up["b"].State(); !fenced(s.OSD, 1) || len(s.Mon.Mons) != 1 {
		t.Errorf("mon.b has the monitors %v, and the first commit: %v", s.Mon.Mons, fenced(s.OSD, 1))
	}

	// mon.a returns with its old store. It was never configured with the only monitor that is left.
	command("mon add a mem:mon.a mem:raft.a", "")
	q.mons, q.known = all[:1], []string{"mem:mon.b"}
	q.start("a")
	if err := q.up["a"].WaitQuorum(within(t)); err != nil {
		t.Error(err)
	}
}
