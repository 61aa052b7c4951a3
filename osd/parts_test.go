package osd

import (
	"fmt"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/osd/internal/object"
	"github.com/capstan-fs/capstan/wire"
)

// large makes an object of n pairs, more than an OSD sends at once.
func (w *trio) large(name string, n int) {
	w.t.Helper()
	for _, o := range w.osds {
		o.env.OmapPart = 400
	}
	for i := 0; i < n; i += 10 {
		var kvs []wire.KV
		for k := range 10 {
			kvs = append(kvs, wire.KV{Key: fmt.Sprintf("k%04d", i+k), Val: []byte("first")})
		}
		w.pairs(name, wire.ObjOp{Kind: wire.ObjOmapSet, Pairs: kvs})
	}
}

// same compares all that two OSDs have of an object.
func (w *trio) same(name string, a, b int) {
	w.t.Helper()
	x, _, _ := w.stores[a].OmapRange(testPG, name, "", 1<<20)
	y, _, _ := w.stores[b].OmapRange(testPG, name, "", 1<<20)
	sx, _ := w.stores[a].Stat(testPG, name)
	sy, _ := w.stores[b].Stat(testPG, name)
	if show(x, nil) != show(y, nil) || sx != sy || w.at(a, name) != w.at(b, name) {
		w.t.Errorf("%s: osd.%d has %d pairs at %v, osd.%d %d at %v", name, a, len(x), sx.Version, b, len(y), sy.Version)
	}
}

// A directory's omap may be larger than any message and any transaction. A learner gets it in parts
// while clients go on writing to what it has and to what it has not yet.
func TestALargeOmapIsCopiedInParts(t *testing.T) {
	w := newTrio(t)
	w.put("d", "data")
	w.large("d", 300)
	parts, largest := 0, 0
	w.lose = func(to wire.OSDID, m wire.Message) bool {
		c, ok := m.(*wire.CopyObj)
		if !ok || c.Object.Name != "d" {
			return false
		}
		parts++
		largest = max(largest, len(c.Object.Omap))
		if parts%3 == 0 { // under way, on the same keys and others
			w.send(testPG, 1, "d", wire.ObjOp{Kind: wire.ObjOmapSet, Pairs: []wire.KV{
				{Key: "k0000", Val: fmt.Append(nil, parts)}, {Key: fmt.Sprintf("k%04d", parts*10), Val: []byte("new")}, {Key: fmt.Sprintf("z%d", parts)}}},
				wire.ObjOp{Kind: wire.ObjOmapRemove, Keys: []string{"k0005", fmt.Sprintf("k%04d", 299-parts)}}, wire.ObjOp{Kind: wire.ObjAppend, Data: []byte("+")})
		}
		return parts == 7 // one is lost
	}
	w.stores[2].Submit(&Txn{PG: testPG, Objs: []ObjTxn{{Name: "d", Remove: true}}}, func(error) {})
	w.learning(2)
	w.osds[2].pgs[testPG].learner.Invalidate()
	w.osds[2].pgs[testPG].learner.Begin()
	w.run(60)
	if w.osds[0].pgs[testPG].set.Pending == nil {
		t.Fatalf("not filled: %+v", w.osds[2].Query(w.now))
	}
	if parts < 10 || largest > 60 {
		t.Errorf("%d parts, %d pairs in the largest", parts, largest)
	}
	w.same("d", 0, 2)
	if got := w.at(2, "d"); !strings.HasPrefix(got, "data++") {
		t.Errorf("data: %q", got)
	}
}

// A member that lacks something of such an object is made a learner: one transaction cannot hold it.
func TestAMemberThatNeedsALargeOmapBecomesALearner(t *testing.T) {
	w := newTrio(t)
	w.large("d", 300)
	w.lose = func(to wire.OSDID, m wire.Message) bool { return to == 2 }
	w.send(testPG, 1, "d", wire.ObjOp{Kind: wire.ObjOmapSet, Pairs: []wire.KV{{Key: "k0001", Val: []byte("late")}}})
	w.run(1)
	w.lose, w.asked = nil, nil
	m := testMap(2, 2, 0, 0, 1, 2)
	for _, o := range w.osds {
		o.Step(&Event{Kind: EvMap, Now: w.now, Map: m})
	}
	w.run(10)
	if len(w.asked) == 0 || len(w.asked[0].InSync) != 2 || !strings.Contains(w.asked[0].Reason, "too large") {
		t.Fatalf("proposed: %+v", w.asked)
	}
	w.learning(3)
	w.run(60)
	w.same("d", 0, 2)
}

// Pairs may be large, 64 KiB xattrs are among them. However many of them come at once, a part and a mend stay small: a store
// ends over a transaction that does not fit into its log, and so would the OSD that is filled or healed, after each start again.
func TestLargePairsTravelInSmallParts(t *testing.T) {
	w := newTrio(t)
	const pairs, size = 40, 1000
	var keys []string
	for i := range pairs {
		keys = append(keys, fmt.Sprintf("k%02d", i))
		w.pairs("d", wire.ObjOp{Kind: wire.ObjOmapSet, Pairs: []wire.KV{{Key: keys[i], Val: []byte(strings.Repeat("x", size))}}})
	}
	for _, o := range w.osds {
		o.env.OmapPart = 4 * size
	}
	largest := uint64(0)
	w.lose = func(_ wire.OSDID, m wire.Message) bool {
		switch m := m.(type) {
		case *wire.CopyObj:
			largest = max(largest, object.OmapBytes(m.Object.Omap))
		case *wire.ObjFetched:
			largest = max(largest, object.OmapBytes(m.Object.Omap))
		}
		return false
	}
	for _, k := range keys {
		w.stores[0].DamageOmap(testPG, "d", k)
	}
	if _, errno := w.list("d"); errno != 0 {
		t.Errorf("errno %d of what two members have", errno)
	}
	if largest == 0 || largest > 10*size {
		t.Errorf("a mend of %d bytes", largest)
	}
	w.same("d", 0, 1)

	largest = 0
	w.stores[2].Submit(&Txn{PG: testPG, Objs: []ObjTxn{{Name: "d", Remove: true}}}, func(error) {})
	w.learning(2)
	w.osds[2].pgs[testPG].learner.Invalidate()
	w.osds[2].pgs[testPG].learner.Begin()
	w.run(60)
	if largest == 0 || largest > 6*size {
		t.Errorf("a part of %d bytes", largest)
	}
	w.same("d", 0, 2)
}

// A copy of a directory that was small is late, as one of a connection that has broken may be. Meanwhile it has grown, and comes in
// parts; what made it grow has been applied to these. The old copy does not take that back.
func TestALateWholeCopyDoesNotReplaceParts(t *testing.T) {
	w := newTrio(t)
	w.large("d", 10)
	w.stores[2].Submit(&Txn{PG: testPG, Objs: []ObjTxn{{Name: "d", Remove: true}}}, func(error) {})
	var whole, repls []wire.Message
	parts := 0
	w.lose = func(to wire.OSDID, m wire.Message) bool {
		switch m := m.(type) {
		case *wire.CopyObj:
			if !m.More && m.After == "" {
				whole = append(whole, m)
				return true
			}
			parts++
			return parts > 1
		case *wire.Repl:
			if to == 2 && len(whole) > 0 {
				repls = append(repls, m)
				return true
			}
		}
		return false
	}
	w.learning(2)
	w.osds[2].pgs[testPG].learner.Invalidate()
	w.osds[2].pgs[testPG].learner.Begin()
	for len(whole) == 0 {
		w.run(1)
	}
	var grown []wire.KV
	for i := range 40 {
		grown = append(grown, wire.KV{Key: fmt.Sprintf("a%04d", i), Val: []byte("later")})
	}
	w.send(testPG, 2, "d", wire.ObjOp{Kind: wire.ObjOmapSet, Pairs: grown})
	for parts == 0 {
		w.run(1)
	}
	w.lose = nil
	for _, m := range append(repls, whole...) {
		w.osds[2].Step(&Event{Kind: EvPeer, Now: w.now, From: inst(0), Msg: m})
	}
	w.run(60)
	if w.osds[0].pgs[testPG].set.Pending == nil {
		t.Errorf("not filled: %+v", w.osds[2].Query(w.now))
	}
	w.same("d", 0, 2)
}

// A copy differs with checksums that fit, and its omap does not travel whole: values, keys too many and keys too few, data
// and xattrs are made like the majority's, whoever has it.
func TestALargeCopyThatDiffersIsRepaired(t *testing.T) {
	for wrong := range 3 {
		w := newTrio(t)
		for _, o := range w.osds {
			o.env.OmapPart = 400
		}
		w.put("d", "data")
		for i := range 200 {
			w.pairs("d", wire.ObjOp{Kind: wire.ObjOmapSet, Pairs: []wire.KV{{Key: fmt.Sprintf("k%03d", i), Val: []byte("0123456789")}}})
		}
		st, _ := w.stores[wrong].Stat(testPG, "d")
		w.stores[wrong].Submit(&Txn{PG: testPG, Objs: []ObjTxn{{Name: "d", Version: st.Version, Muts: []wire.ObjOp{
			{Kind: wire.ObjWrite, Off: 2, DataLen: 5, Data: []byte("other")},
			{Kind: wire.ObjSetXattr, Key: "more", DataLen: 1, Data: []byte("x")},
			{Kind: wire.ObjOmapSet, Pairs: []wire.KV{{Key: "a", Val: nil}, {Key: "k100", Val: []byte("other")}, {Key: "k100a", Val: nil}, {Key: "z", Val: nil}}},
			{Kind: wire.ObjOmapRemove, Keys: []string{"k000", "k150", "k199"}},
		}}}}, func(error) {})
		if s := w.scrub(true, false); s.Differ != 1 || s.Mended != 0 {
			t.Fatalf("osd.%d is wrong: %+v", wrong, s)
		}
		if s := w.scrub(true, true); s.Differ != 1 || s.Mended != 1 || s.Unsure != 0 {
			t.Errorf("osd.%d is wrong: %+v", wrong, s)
		}
		if s := w.scrub(true, false); s.Differ != 0 || s.Unsure != 0 {
			t.Errorf("osd.%d was wrong: %+v", wrong, s)
		}
		if q := w.osds[0].Query(w.now)[0]; q.Broken != 0 {
			t.Errorf("osd.%d was wrong: %v cannot be read", wrong, q.BrokenNames)
		}
		w.same("d", wrong, (wrong+1)%3)
	}
}
