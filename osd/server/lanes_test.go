package server

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/internal/testkit"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/osd"
	"github.com/capstan-fs/capstan/wire"
)

func TestOnlyABusyLineGetsLanes(t *testing.T) {
	var l lanes
	now := time.Unix(1, 0)
	for range 10 {
		now = now.Add(2 * busyTime)
		if l.count(busyBytes/2, now) {
			t.Fatal("a quiet line asks for lanes")
		}
	}
	if !l.count(busyBytes/2, now) {
		t.Error("a busy line asks for none")
	}
	l.retryAt = now.Add(time.Second)
	if l.count(busyBytes, now) {
		t.Error("it does not pause after a failure")
	}
}

func TestAPGChangesToALaneWithoutOvertaking(t *testing.T) {
	first, second := &msgr.Conn{}, &msgr.Conn{}
	l := lanes{conns: []*msgr.Conn{first, second}, ofPG: map[wire.PGID]*msgr.Conn{}}
	a, b := wire.PGID{Pool: 2, Num: 1}, wire.PGID{Pool: 2, Num: 2}
	for _, step := range []struct {
		what  string
		msg   wire.Message
		bytes int
		want  *msgr.Conn
	}{
		{"a small write", &wire.Repl{PG: a}, 1, nil},
		{"a large one behind an open one", &wire.Repl{PG: a, Prev: wire.Version{Interval: 1}}, osd.LendBelow, nil},
		{"a large one", &wire.Repl{PG: a}, osd.LendBelow, first},
		{"one of another PG", &wire.Repl{PG: b}, osd.LendBelow, second},
		{"a later small write", &wire.Repl{PG: a}, 1, first},
		{"a later scrub", &wire.ScrubReq{PG: b}, 0, second},
		{"an ack", &wire.ReplAck{PG: a}, 0, nil},
		{"a heartbeat", &wire.OSDPing{}, 0, nil},
	} {
		if l.choose(&osd.Send{Msg: step.msg, Data: [][]byte{make([]byte, step.bytes)}}) != step.want {
			t.Errorf("%s takes the wrong connection", step.what)
		}
	}
}

func TestWritesOutliveABrokenLane(t *testing.T) {
	c := newCluster(t, 3)
	o, maps := c.client(1)
	testkit.Await(t, "all replicas", func() bool { return full(maps.OSDMap()) })
	eachLine := func(do func(*peerLine)) {
		for _, d := range c.osds {
			d.mu.Lock()
			for _, p := range d.peers {
				do(p)
			}
			d.mu.Unlock()
		}
	}
	round := byte(0)
	lanesInUse := func() (used []*msgr.Conn) {
		round++
		data := bytes.Repeat([]byte{round}, osd.LendBelow)
		for i := range 8 {
			write(t, o, fmt.Sprint(i), data)
			if !bytes.Equal(read(t, o, fmt.Sprint(i)), data) {
				t.Fatalf("object %d differs", i)
			}
		}
		eachLine(func(p *peerLine) {
			for _, lane := range p.lanes.ofPG {
				used = append(used, lane)
			}
		})
		return used
	}
	lanesInUse()
	eachLine(func(p *peerLine) { p.lanes = lanes{since: time.Now().Add(time.Hour), bytes: busyBytes} })
	testkit.Await(t, "PGs on lanes", func() bool { return len(lanesInUse()) >= 4 })
	testkit.Await(t, "all PGs have left the broken lanes", func() bool {
		used := lanesInUse()
		for _, lane := range used {
			lane.Close()
		}
		return len(used) == 0
	})
}
