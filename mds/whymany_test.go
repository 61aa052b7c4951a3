package mds

import (
	"fmt"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

// However much clients are asked for, what is shown of it is bounded: who asks the rank why holds it up. Of one inode all is shown.
func TestWhyIsShortHoweverMuchIsAsked(t *testing.T) {
	const more = 7
	w := newWorld(t, 1)
	a, b := w.client(), w.client()
	var last wire.Ino
	for i := range asksShown + more {
		last = b.create(root, fmt.Sprint("f", i))
		a.lookup(root, fmt.Sprint("f", i))
	}
	w.quiet()
	a.passive = true
	for i := range asksShown + more {
		b.ask(&wire.Request{Op: wire.OpSetattr, Ino: w.r.cache.Inode(wire.RootIno).Dir().Lookup(fmt.Sprint("f", i)).Ino(), Set: wire.SetMode, Attr: wire.SetAttr{Mode: 0o600}})
	}
	w.quiet()
	shown, rest := 0, ""
	for _, x := range w.r.Why() {
		switch {
		case x.Kind != "ask":
		case strings.Contains(x.What, "more"):
			rest = x.What
		default:
			shown++
		}
	}
	if shown != asksShown || rest != fmt.Sprint(more, " more caps and leases") {
		t.Errorf("%d are shown, and %q", shown, rest)
	}
	asks := 0
	list, err := w.r.WhyOf(last.String())
	for _, x := range list {
		if x.Kind == "ask" && len(x.On) == 1 && x.On[0].DeadlineMs > 0 {
			asks++
		}
	}
	if err != nil || asks != 1 {
		t.Errorf("of one inode: %+v, %v", list, err)
	}
}

func TestWaitsForFileLocksHideNoOtherLongWait(t *testing.T) {
	w := newWorld(t, 1)
	a, b := w.client(), w.client()
	locked, cached := b.create(root, "locked"), b.create(root, "cached")
	a.lookup(root, "cached")
	lock := wire.FileLock{Type: wire.LockWrite, End: 1<<63 - 1, Wait: true}
	for range 2 * maxLongWaits {
		lock.Owner++
		b.ask(&wire.Request{Op: wire.OpSetlk, Ino: locked, Lock: lock})
	}
	w.quiet()
	w.now += longWaitNs
	a.passive = true
	tid := b.ask(&wire.Request{Op: wire.OpSetattr, Ino: cached, Set: wire.SetMode, Attr: wire.SetAttr{Mode: 0o600}})
	w.quiet()
	w.r.Clock(w.now + 2*longWaitNs)
	if list := w.r.LongWaits(); len(list) <= maxLongWaits || list[0].Tid != uint64(tid) {
		t.Errorf("the long waits are %+v", list)
	}
}
