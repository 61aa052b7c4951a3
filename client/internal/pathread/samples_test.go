package pathread

import (
	"testing"

	"github.com/capstan-fs/capstan/client/internal/extent"
	"github.com/capstan-fs/capstan/wire"
)

func TestAFullCacheKeepsItsSamplesWhileTheyAreRead(t *testing.T) {
	const size, fitting = 1000, 4
	c := NewSamples(fitting * (size + sampleOverhead))
	buffer := make([]byte, size)
	epoch := func(version uint64, now int64) (hits int) {
		c.Tick(now)
		for ino := range wire.Ino(10) {
			key := sampleKey{ino, version, extent.At(0, size)}
			data := c.get(key, now)
			if data == nil {
				buffer[0] = byte(ino)
				c.put(key, buffer, now)
			} else if data[0] == byte(ino) {
				hits++
			}
		}
		return hits
	}
	for i, step := range []struct {
		version uint64
		at      int64
		hits    int
	}{
		{1, 0, 0},
		{1, keepNs - 1, fitting},
		{1, keepNs + 1, fitting},
		{2, keepNs + 2, 0},
		{2, 3 * keepNs, 0},
		{2, 3 * keepNs, fitting},
	} {
		if hits := epoch(step.version, step.at); hits != step.hits {
			t.Errorf("epoch %d has %d hits, want %d", i, hits, step.hits)
		}
	}
	c.Tick(4 * keepNs)
	if got := c.Stats(); got != (SampleStats{Hit: 3 * fitting * size}) {
		t.Errorf("after the job: %+v", got)
	}
}
