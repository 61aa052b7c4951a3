package mon

import (
	"fmt"
	"strings"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

// Compression is a part of a pool's coding, so PoolCode carries it.

// parseCompression reads the value of compress into c.
func parseCompression(c *clustermap.Coding, value string) error {
	switch {
	case value == "on":
		c.Compression = clustermap.CompressionOn
	case value != "off":
		return fmt.Errorf("compress is on or off, not %q", value)
	case c.Compression == clustermap.CompressionOn:
		c.Compression = clustermap.CompressionOff
		c.Off = c.Off || c.Copies()
	}
	return nil
}

// fitCopies gives a compressed pool without an erasure code as many copies as it has replicas. It
// must follow every change of a pool's coding or size.
func fitCopies(pool *clustermap.Pool) error {
	c := &pool.Coding
	if c.Compression != clustermap.CompressionOn || c.On() && !c.Copies() {
		return nil
	}
	if most := 1 + clustermap.MaxParityShards; pool.Size < 2 || pool.Size > most {
		return refuse(EINVAL, "pool %q: compression without an erasure code needs a size of 2 to %d, not %d",
			pool.Name, most, pool.Size)
	}
	c.K, c.M, c.Off = 1, pool.Size-1, false
	return nil
}

// checkVersionsForCompression refuses the first compressed pool while an OSD could not read it (CP6).
func (l *Leader) checkVersionsForCompression() error {
	if l.state.OSD.UsesCompression() {
		return nil
	}
	older, silent := l.osdsBelow(wire.Level4)
	switch {
	case len(older) > 0:
		return refuse(EOPNOTSUPP, "compression needs version 0.4.0: upgrade %s", strings.Join(older, ", "))
	case !l.state.finalized():
		return refuse(EOPNOTSUPP, "compression needs version 0.4.0: upgrade every monitor, then run `capstan mon finalize`")
	case len(silent) > 0:
		return versionsUnknown(silent)
	}
	return nil
}

// PoolCompression sums up the compression of a pool.
type PoolCompression struct {
	On    bool   `json:"on"`
	Bytes uint64 `json:"bytes"` // of data that is stored compressed; a part of PoolCoding.Bytes
	// SavedBytes is compared with the same pool without compression. It is a part of
	// PoolCoding.SavedBytes.
	SavedBytes uint64 `json:"saved_bytes"`
}
