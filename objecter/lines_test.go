package objecter

import (
	"fmt"
	"testing"

	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

func TestBusyOSDGetsMoreLinesAndObjectsStayInOrder(t *testing.T) {
	o, _, osds := setup(t)
	data := make([]byte, busyBytes)
	write := func(name string) gotOp {
		o.Submit(wire.ObjectID{Pool: 1, Name: name}, []wire.ObjOp{{Kind: wire.ObjWrite, Data: data}}, Options{}, func(Result, error) {})
		return <-osds[0].got
	}
	first := write("x")
	open := map[*msgr.Conn]int{first.c: 1}
	for i := 0; len(open) < maxLines || i < 4*maxLines; i++ {
		if i == 2000 {
			t.Fatalf("%d lines for %d open writes", len(open), i)
		}
		open[write(fmt.Sprint(i)).c]++
	}
	if second := write("x"); second.c != first.c || len(open) != maxLines {
		t.Fatalf("%d lines; the writes of one object share one: %v", len(open), second.c == first.c)
	}
	first.c.Close()
	var again []gotOp
	for range open[first.c] + 1 {
		if g := <-osds[0].got; g.op.Object == "x" {
			again = append(again, g)
		}
	}
	if len(again) != 2 || again[0].c != again[1].c || again[0].tid != first.tid {
		t.Errorf("the object's writes were resent as %+v", again)
	}
}

func TestSpaceDoesNotNeedTheObjectersLock(t *testing.T) {
	o, _, _ := spreader(t)
	o.mu.Lock()
	defer o.mu.Unlock()
	var c Claim
	obj := wire.ObjectID{Pool: 1, Name: "x"}
	o.Space(obj, 10, 100)
	o.Charge(&c, obj, 10)
	if len(c.accounts) != 2 || c.Bytes() != 10 {
		t.Errorf("claim %+v", c)
	}
	o.Release(&c)
}
