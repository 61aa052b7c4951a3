package objects

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/internal/base/layers"
	"github.com/capstan-fs/capstan/wire"
)

// layered is one object with a plain copy of it for each snapshot.
type layered struct {
	*testing.T
	pool
	plain  Store
	ids    []wire.SnapID
	wanted map[wire.SnapID]string
}

var layeredID = wire.ObjectID{Name: "o"}

func (l *layered) must(err error) {
	l.Helper()
	if err != nil {
		l.Fatal(err)
	}
}

func (l *layered) content(s Store, id wire.SnapID) string {
	errno, res, err := s.ApplyAt(layeredID, []wire.ObjOp{{Kind: wire.ObjRead, Len: 1 << 20}, {Kind: wire.ObjOmapRange, Max: 100}}, nil, id, 0)
	l.must(err)
	if errno != 0 {
		return "absent"
	}
	return fmt.Sprint(len(res[0].Data), crc32.ChecksumIEEE(res[0].Data), res[1].Pairs)
}

// apply checks all snapshots after each change.
func (l *layered) apply(changes []layers.Change) {
	for _, c := range changes {
		_, _, err := l.Apply(wire.ObjectID{Name: c.Name}, c.Muts)
		l.must(err)
		for _, id := range l.ids {
			if got := l.content(l.Store, id); got != l.wanted[id] {
				l.Fatalf("snapshot %d has %s, want %s", id, got, l.wanted[id])
			}
		}
	}
}

// run interrupts a plan at any point, as a crash would, and then plans again.
func (l *layered) run(rng *rand.Rand, plan func(layers.Head) ([]layers.Change, error)) {
	for _, whole := range []bool{false, true} {
		h, err := layers.HeadOf(l.pool, layeredID.Name)
		l.must(err)
		changes, err := plan(h)
		l.must(err)
		if !whole {
			changes = changes[:rng.IntN(len(changes)+1)]
		}
		l.apply(changes)
	}
}

func (l *layered) newestBefore(i int) wire.SnapID { return append([]wire.SnapID{0}, l.ids...)[i] }

func (l *layered) change(rng *rand.Rand, op wire.ObjOp) {
	if l.plain[layeredID] == nil && op.Kind != wire.ObjWrite {
		return
	}
	l.run(rng, func(h layers.Head) ([]layers.Change, error) {
		changes, muts, err := layers.Preserve(l.pool, layeredID.Name, h, &wire.Keep{ID: l.newestBefore(len(l.ids))}, []wire.ObjOp{op})
		if len(muts) > 0 {
			changes = append(changes, layers.Change{Name: layeredID.Name, Muts: muts})
		}
		return changes, err
	})
	_, _, err := l.plain.Apply(layeredID, []wire.ObjOp{op})
	l.must(err)
	if l.content(l.Store, 0) != l.content(l.plain, 0) {
		l.Fatalf("the live object is wrong after step kind %v", op.Kind)
	}
}

func (l *layered) trimAny(rng *rand.Rand) {
	i := rng.IntN(len(l.ids))
	id := l.ids[i]
	l.ids = slices.Delete(l.ids, i, i+1)
	for _, mayCopy := range []bool{false, true} {
		l.run(rng, func(h layers.Head) ([]layers.Change, error) {
			changes, err := layers.Trim(l.pool, layeredID.Name, h, id, l.newestBefore(i), mayCopy)
			if mayCopy {
				return changes, err
			}
			l.wantNoData(changes)
			if errors.Is(err, layers.ErrNoRoom) {
				return changes, nil
			}
			return changes, err
		})
	}
}

func (l *layered) wantNoData(changes []layers.Change) {
	for _, c := range changes {
		if slices.ContainsFunc(c.Muts, func(m wire.ObjOp) bool { return m.Kind == wire.ObjWrite }) {
			l.Fatalf("a trim without room writes to %s", c.Name)
		}
	}
}

func TestLayersAgreeWithFullCopies(t *testing.T) {
	for seed := range uint64(300) {
		rng, l := rand.New(rand.NewPCG(seed, 0)), &layered{T: t, pool: pool{Store: Store{}}, plain: Store{}, wanted: map[wire.SnapID]string{}}
		for n := range wire.SnapID(100) {
			off, data, key := rng.Uint64N(20_000), bytes.Repeat([]byte{byte(n)}, 1+rng.IntN(9000)), fmt.Sprint(rng.IntN(4))
			write := wire.ObjOp{Kind: wire.ObjWrite, Off: off, Data: data}
			ops := []wire.ObjOp{write, write, write, {Kind: wire.ObjTruncate, Off: off}, {Kind: wire.ObjZero, Off: off, Len: 9000}, {Kind: wire.ObjRemove},
				{Kind: wire.ObjOmapSet, Pairs: []wire.KV{{Key: key, Val: data[:1]}}}, {Kind: wire.ObjOmapRemove, Keys: []string{key}}}
			switch i := rng.IntN(len(ops) + 5); {
			case i < len(ops):
				l.change(rng, ops[i])
			case i%2 == 0 || len(l.ids) == 0:
				l.ids, l.wanted[n+1] = append(l.ids, n+1), l.content(l.plain, 0)
			default:
				l.trimAny(rng)
			}
		}
		for len(l.ids) > 0 {
			l.trimAny(rng)
		}
		if len(l.Store) != len(l.plain) {
			t.Fatalf("seed %d: objects are left: %v", seed, l.Store.List(0))
		}
	}
}

// seeks counts the listings of a pool.
type seeks struct {
	pool
	n int
}

func (s *seeks) List(after string, limit int) []string {
	s.n++
	return s.pool.List(after, limit)
}

func TestOneListingServesManySnapshots(t *testing.T) {
	s := &seeks{pool: pool{Store: Store{}}}
	var ids []wire.SnapID
	var want, got []string
	for id := range wire.SnapID(400) {
		if id%2 == 1 {
			ids = append(ids, id)
		}
		for i := 0; i < 3 && id%50 < 3; i++ {
			name := fmt.Sprint("object", i)
			_, _, err := s.ApplyAt(wire.ObjectID{Name: name}, []wire.ObjOp{{Kind: wire.ObjWrite, Data: []byte{1}}}, &wire.Keep{ID: id}, 0, 0)
			if err != nil {
				t.Fatal(err)
			} else if id%2 == 1 {
				want = append(want, wire.LayerName(id, name))
			}
		}
	}
	for op, l := wire.ListLayers(ids, ""), (wire.LayerListing{More: true}); l.More; op.From = got[len(got)-1] {
		op.Max = 5
		res, err := layers.List(s, &op, 1)
		if err == nil {
			err = wire.Unmarshal(res[0].Data, &l)
		}
		if err != nil || len(l.Layers) == 0 {
			t.Fatalf("%+v, %v", l, err)
		}
		for _, layer := range l.Layers {
			got = append(got, wire.LayerName(layer.Snap, layer.Object))
		}
	}
	if !slices.Equal(got, want) || s.n > len(ids)/4 {
		t.Errorf("%d seeks give %v, want %v", s.n, got, want)
	}
}

// lookCounter counts the objects that a read asks for keys.
type lookCounter struct {
	layers.Store
	looks int
}

func (c *lookCounter) OmapGet(name string, keys []string) ([]wire.KV, error) {
	c.looks++
	return c.Store.OmapGet(name, keys)
}

func (c *lookCounter) OmapRange(name, after string, limit int) ([]wire.KV, bool, error) {
	c.looks++
	return c.Store.OmapRange(name, after, limit)
}

func TestTheOldestSnapshotListsLikeTheNewest(t *testing.T) {
	const keys, snapshots = 500, 1000
	p := pool{Store: Store{}}
	set := func(id wire.SnapID, pairs ...wire.KV) {
		if errno, _, err := p.ApplyAt(layeredID, []wire.ObjOp{{Kind: wire.ObjOmapSet, Pairs: pairs}}, &wire.Keep{ID: id}, 0, 0); errno != 0 || err != nil {
			t.Fatal(errno, err)
		}
	}
	for i := range keys {
		set(0, wire.KV{Key: fmt.Sprintf("%03d", i), Val: []byte("0")})
	}
	for id := range wire.SnapID(snapshots) {
		set(id+1, wire.KV{Key: fmt.Sprintf("%03d", id%7), Val: fmt.Append(nil, id+1)})
	}
	list := func(id wire.SnapID) (looks int) {
		c := &lookCounter{Store: p}
		h, headErr := layers.HeadOf(c, layeredID.Name)
		v, viewErr := layers.At(c, layeredID.Name, h, id)
		_, res, err := v.Run([]wire.ObjOp{{Kind: wire.ObjOmapRange, Max: keys}}, 0)
		if err := errors.Join(headErr, viewErr, err); err != nil || len(res[0].Pairs) != keys {
			t.Fatalf("snapshot %d: %v", id, err)
		}
		if got := string(res[0].Pairs[max(int(id)-2, 0)%7].Val); got != fmt.Sprint(id-1) {
			t.Errorf("snapshot %d has the value %s", id, got)
		}
		return c.looks
	}
	newest := list(snapshots)
	for id := wire.SnapID(1); id < snapshots; id += 13 {
		if looks := list(id); looks > newest*3/2 {
			t.Fatalf("snapshot %d takes %d looks, and the newest %d", id, looks, newest)
		}
	}
}
