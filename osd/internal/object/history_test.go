package object

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/internal/testkit/seeds"
	"github.com/capstan-fs/capstan/wire"
)

// replica is a model of one version of an object.
type replica struct {
	version wire.Version
	data    []byte
	omap    map[string]string
	xattr   []byte
}

func (r replica) stat() Stat { return Stat{Version: r.version, Size: uint64(len(r.data))} }

func (r replica) history() history {
	return storedHistory(r.xattr, r.version).upTo(r.version, r.stat().Size)
}

func (r replica) block(off uint64) []byte {
	return r.data[min(off, r.stat().Size):min(off+BlockBytes, r.stat().Size)]
}

// after returns the next version. The replicas have acknowledged all but the last lag entries.
func (r replica) after(interval, lag uint64, steps ...wire.ObjOp) replica {
	next := r.afterOlderPrimary(interval, steps...)
	acked := wire.Version{Interval: interval, N: r.version.N - min(lag, r.version.N)}
	if step, needed := historyStep(r.xattr, r.stat(), next.version, steps, Progress{acked, acked}); needed {
		next.xattr = step.Data
	}
	return next
}

// afterOlderPrimary is after for a release that keeps no history.
func (r replica) afterOlderPrimary(interval uint64, steps ...wire.ObjOp) replica {
	r.version = wire.Version{Interval: interval, N: r.version.N + 1}
	r.data = slices.Clone(r.data)
	r.omap = maps.Clone(r.omap)
	resize := func(n uint64) {
		size := r.stat().Size
		r.data = append(r.data[:min(n, size)], make([]byte, max(n, size)-size)...)
	}
	for _, m := range steps {
		switch m.Kind {
		case wire.ObjWrite:
			resize(max(r.stat().Size, m.Off+uint64(len(m.Data))))
			copy(r.data[m.Off:], m.Data)
		case wire.ObjZero:
			clear(r.data[min(m.Off, r.stat().Size):min(m.Off+m.Len, r.stat().Size)])
		case wire.ObjTruncate:
			resize(m.Off)
		case wire.ObjOmapSet:
			r.omap[m.Pairs[0].Key] = string(m.Pairs[0].Val)
		case wire.ObjOmapRemove:
			delete(r.omap, m.Keys[0])
		case wire.ObjOmapClear:
			clear(r.omap)
		}
	}
	return r
}

func firstVersion(blocks int) replica {
	return replica{version: wire.Version{Interval: 1, N: 1}, data: bytes.Repeat([]byte{1}, blocks*BlockBytes), omap: map[string]string{}}
}

func write(off, n uint64, fill byte) wire.ObjOp {
	return wire.ObjOp{Kind: wire.ObjWrite, Off: off, Data: bytes.Repeat([]byte{fill}, int(n))}
}

var modelKeys = []string{"a", "b", "c"}

func randomStep(rng *rand.Rand, size uint64) wire.ObjOp {
	const unit = BlockBytes / 4
	off, n := rng.Uint64N(16)*unit, (1+rng.Uint64N(5))*unit
	fill, key := byte(2+rng.IntN(250)), modelKeys[rng.IntN(len(modelKeys))]
	return []wire.ObjOp{
		write(off, n, fill), write(size, n, fill), write(size, unit, fill),
		{Kind: wire.ObjZero, Off: off, Len: n},
		{Kind: wire.ObjTruncate, Off: off},
		{Kind: wire.ObjOmapSet, Pairs: []wire.KV{{Key: key, Val: []byte{fill}}}},
		{Kind: wire.ObjOmapRemove, Keys: []string{key}},
		{Kind: wire.ObjOmapClear},
	}[rng.IntN(8)]
}

// randomVersions grows a tree: each interval begins at any version, and may have an older primary.
func randomVersions(rng *rand.Rand) []replica {
	all := []replica{firstVersion(3)}
	for interval := uint64(2); interval < 12; interval++ {
		r, isOlder := all[len(all)-1-rng.IntN(min(len(all), 4))], rng.IntN(8) == 0
		for range rng.IntN(6) {
			steps := []wire.ObjOp{randomStep(rng, r.stat().Size), randomStep(rng, r.stat().Size)}[:1+rng.IntN(2)]
			if isOlder {
				r = r.afterOlderPrimary(interval, steps...)
			} else {
				r = r.after(interval, rng.Uint64N(3), steps...)
			}
			all = append(all, r)
		}
	}
	return all
}

// checkProof counts the blocks that other repairs, and fails if a proven block or key is wrong.
func checkProof(damaged, other replica) (proven int, _ error) {
	p := prove(damaged.history(), other.history())
	for off := uint64(0); off < damaged.stat().Size; off += BlockBytes {
		if b, ok := p.block(off, other.block(off)); ok && !bytes.Equal(b, damaged.block(off)) {
			return 0, fmt.Errorf("the block at %d is wrong", off)
		} else if ok {
			proven++
		}
	}
	for _, key := range modelKeys {
		if p.key(key) && damaged.omap[key] != other.omap[key] {
			return 0, fmt.Errorf("key %q is wrong", key)
		}
	}
	return proven, nil
}

func TestAProofIsNeverWrong(t *testing.T) {
	total, first := 0, seeds.First(t)
	for seed := first; seed < first+300; seed++ {
		all := randomVersions(rand.New(rand.NewPCG(seed, 0)))
		for i, damaged := range all {
			for _, other := range slices.Concat(all[:i], all[i+1:]) {
				proven, err := checkProof(damaged, other)
				if err != nil {
					t.Fatalf("seed %d: %v from %v: %v", seed, damaged.version, other.version, err)
				}
				total += proven
			}
		}
	}
	if total == 0 {
		t.Error("nothing was proven")
	}
}

func TestAHistoryReachesBackOverAnyNumberOfWrites(t *testing.T) {
	left := firstVersion(64).after(2, 0, write(0, 1, 2))
	r := left.after(2, 1, write(BlockBytes, 1, 3)) // in flight when the replica stopped
	for i := range uint64(2000) {
		r = r.after(3+i/400, i%30, write((2+i%10)*BlockBytes, 1, 4))
		if len(r.xattr) > maxHistoryBytes {
			t.Fatalf("the history has %d bytes", len(r.xattr))
		}
	}
	if proven, err := checkProof(r, left); err != nil || proven < 64-12 {
		t.Errorf("%d blocks are proven: %v", proven, err)
	}
}

func TestAppendsAndWholeWritesStoreNoHistory(t *testing.T) {
	r := firstVersion(1).after(1, 0, write(BlockBytes, 10, 2))
	if next := r.after(1, 0, write(BlockBytes+10, 10, 3)); !bytes.Equal(next.xattr, r.xattr) {
		t.Error("the second append has changed it")
	}
	if next := r.after(1, 0, write(0, 2*BlockBytes, 3)); len(next.xattr) > 0 {
		t.Errorf("a whole write leaves %x", next.xattr)
	}
}

func TestAHistoryThatIsCutShortIsNotUsed(t *testing.T) {
	r := firstVersion(2).after(2, 0, write(0, 1, 2))
	for n := range len(r.xattr) {
		if h := storedHistory(r.xattr[:n], r.version); h != nil {
			t.Errorf("%d bytes give %v", n, h)
		}
	}
}
