package clustermap

import (
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

// Version 0.3.0 refuses a map with the field, or with one data shard.
func TestOlderPeersGetAProfileThatTheyAccept(t *testing.T) {
	old := codedMap(t, 2, 1, 1, 1, 1)
	old.Epoch = 0
	m := codedMap(t, 1, 2, 1, 1, 1)
	pool := m.Pools[2]
	pool.Coding.Compression = CompressionOn
	m.Pools[2] = pool
	older := Coding{K: 2, M: 2, Domain: pool.Coding.Domain}
	for level, want := range map[wire.Level]Coding{wire.Level2: {}, wire.Level3: older, wire.Level4: pool.Coding} {
		if whole, err := DecodeOSDMap(m.EncodeFor(level)); err != nil || whole.Pools[2].Coding != want {
			t.Errorf("the map for level %d: %+v, %v", level, whole, err)
		}
		if next, err := old.ApplyDelta(m.EncodeChanges(m.ChangesSince(old), level)); err != nil || next.Pools[2].Coding != want {
			t.Errorf("the delta for level %d: %+v, %v", level, next, err)
		}
	}
	if next, err := old.ApplyDelta(m.EncodeDelta(old)); err != nil || !next.Equal(m) {
		t.Errorf("the delta without a level: %+v, %v", next, err)
	}
}
