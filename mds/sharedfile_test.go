package mds

import (
	"math"
	"testing"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/wire"
)

// bufferingWriter has stored 100 bytes of a file and buffers 400 more.
func bufferingWriter(w *capWorld, features wire.ClientFeatures) (*capClient, wire.Ino) {
	c := w.client("writer")
	w.r.sessions.Get(uint64(c.key)).Features = features
	ino := c.create("f", wW)
	c.write(ino, 100)
	w.spy.fromClient = func(from *capClient, _ wire.Tid, m wire.Message) {
		if u, ok := m.(*wire.CapUpdate); ok && from == c && u.Retained.Has(caps.FileBuffer) {
			u.BufferedSize = 500
		}
	}
	w.log.Reset()
	return c, ino
}

func statRequest(ino wire.Ino, statOnly bool) wire.Request {
	return wire.Request{Op: wire.OpGetattr, Ino: ino, Mask: wire.MaskFile, StatOnly: statOnly}
}

func wantSizes(t *testing.T, rep *wire.Reply, stored, buffered uint64) {
	t.Helper()
	if rep == nil {
		t.Fatal("no reply")
	}
	if st := rep.Target; st.Valid&wire.MaskFile == 0 || st.Attr.Size != stored || st.BufferedSize != buffered {
		t.Errorf("got %+v, want size %d and buffered size %d", st, stored, buffered)
	}
}

func TestStatPausesAWriter(t *testing.T) {
	w := newCapWorld(t)
	writer, ino := bufferingWriter(w, wire.ClientPause)
	other := w.client("other")
	wantSizes(t, other.must(statRequest(ino, true)), 100, 500)
	w.story(`
		writer revoke pAsLsXsFcb
		writer grant pAsLsXsFsxcrwba`)

	writer.mute = true // its buffer dies with it
	tid := other.request(statRequest(ino, true))
	w.pass(30e9)
	wantSizes(t, other.reply[tid], 100, 0)
}

func TestStatFlushesAReleasedClient(t *testing.T) {
	w := newCapWorld(t)
	_, ino := bufferingWriter(w, 0)
	wantSizes(t, w.client("other").must(statRequest(ino, true)), 100, 0)
}

func TestRequestsBehindAStatGetTheData(t *testing.T) {
	for _, second := range []wire.Request{statRequest(0, false), {Op: wire.OpSetattr, Set: wire.SetMtimeNow}} {
		w := newCapWorld(t)
		_, ino := bufferingWriter(w, wire.ClientPause)
		c1, c2 := w.client("c1"), w.client("c2")
		w.hold, second.Ino = true, ino
		stat, other := c1.request(statRequest(ino, true)), c2.request(second)
		w.hold = false
		w.run()
		wantSizes(t, c1.reply[stat], 100, 500)
		wantSizes(t, c2.reply[other], 100, 0)
	}
}

func TestRegionsFollowClaims(t *testing.T) {
	w := newCapWorld(t)
	c1, c2, reader := w.client("c1"), w.client("c2"), w.client("reader")
	ino := c1.create("f", wW)
	c2.openFile(ino, wW)
	claims := map[*capClient]*caps.Region{}
	w.spy.fromClient = func(c *capClient, _ wire.Tid, m wire.Message) {
		if u, ok := m.(*wire.CapUpdate); ok {
			u.Claim = claims[c]
		}
	}
	region := func(off, end uint64) *caps.Region { return &caps.Region{Ranges: []caps.Range{{Off: off, End: end}}} }
	claim := func(c *capClient, off, end uint64) { claims[c] = region(off, end); c.wants(ino, wW) }
	expect := func(when string, want ...*caps.Region) {
		t.Helper()
		for i, c := range []*capClient{c1, c2} {
			rec := w.r.cache.Inode(ino).Caps.Get(uint64(c.key))
			if got := w.r.caps.Regions.Held(rec); !rec.Pending.Has(caps.FileWr) || !got.Contains(want[i]) || !want[i].Contains(got) {
				t.Fatalf("%s: %v has %v, want %v", when, rec, got, want[i])
			}
		}
	}
	claim(c1, 0, 10)
	expect("one claim", nil, nil)
	claim(c2, 100, 110)
	expect("disjoint claims", region(0, 100), region(100, math.MaxUint64))
	reader.openFile(ino, wR)
	expect("beside a reader", nil, nil)
	reader.wants(ino, 0)
	expect("after the reader", region(0, 100), region(100, math.MaxUint64))
	claim(c2, 5, 110)
	expect("overlapping claims", nil, nil)
	claim(c2, 110, 100)
	expect("a malformed claim", nil, nil)

	claim(c2, 100, 110)
	c1.mute = true
	claim(c2, 50, 110)
	if c2.caps[ino].bits.Has(caps.FileWr) {
		t.Fatal("c2 may write where c1 buffers")
	}
	w.pass(30e9)
	if c1.gone == "" || !c2.caps[ino].bits.Has(caps.FileWr|caps.FileBuffer) {
		t.Fatalf("c1 evicted: %q; c2 has %v", c1.gone, c2.caps[ino].bits)
	}
}
