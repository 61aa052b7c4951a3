package health

import (
	"fmt"
	"strings"

	"github.com/capstan-fs/capstan/internal/app/cluster/report"
	"github.com/capstan-fs/capstan/mon"
)

// savingParts begins CodingText. It shows what compression saves apart from what coding saves.
func savingParts(c mon.PoolCoding) []string {
	encoded := fmt.Sprintf("pool %s (%s): %s encoded", c.Pool, c.Profile, report.Size(c.Bytes))
	z := c.Compression
	if z == nil || !z.On && z.Bytes == 0 {
		return []string{encoded, report.Size(c.SavedBytes) + " saved"}
	}
	compressed := report.Size(z.Bytes) + " compressed"
	if !z.On {
		compressed += " and to be expanded"
	}
	saved := report.Size(z.SavedBytes) + " saved by compression"
	if strings.HasPrefix(c.Profile, "1+") && c.Bytes == z.Bytes { // copies, which save nothing by themselves
		return []string{fmt.Sprintf("pool %s (%s): %s", c.Pool, c.Profile, compressed), saved}
	}
	byCoding := max(c.SavedBytes, z.SavedBytes) - z.SavedBytes
	return []string{encoded, report.Size(byCoding) + " saved by coding", compressed, saved}
}

func corruptFramesWarning(osd, host string, n uint64) Warning {
	return warn("FRAMES_CORRUPT", osd, "", "%s on %s has met corrupt compressed data %d times since it started", osd, host, n)
}
