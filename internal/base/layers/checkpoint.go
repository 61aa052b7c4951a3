package layers

import (
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

// A read of omap keys asks every later layer up to a whole one. So now and then a new layer takes all
// keys. That happens when the layers since the last whole one have earned it, at keysPerLayer each.
const (
	minRun          = 16
	maxRun          = 1024
	keysPerLayer    = 16
	checkpointBytes = 1 << 20
)

// checkpoint makes a new layer whole if it is time. It leaves errors to those who need the keys.
func (f *filler) checkpoint(head string, earlier []wire.SnapID) {
	if len(earlier) < minRun {
		return
	}
	run := 0
	for _, id := range slices.Backward(earlier[max(0, len(earlier)-maxRun):]) {
		if l, err := layerOf(f.store, wire.LayerName(id, head)); err != nil || l.Whole {
			break
		}
		run++
	}
	if run == 0 || run%minRun != 0 {
		return
	}
	pairs, more, err := f.store.OmapRange(head, "", run*keysPerLayer)
	bytes := 0
	for _, kv := range pairs {
		bytes += len(kv.Key) + len(kv.Val)
	}
	if err != nil || more || len(pairs) == 0 || bytes > checkpointBytes {
		return
	}
	for _, kv := range pairs {
		f.setKey(kv.Key, present(kv.Val))
	}
	f.Whole = true
}
