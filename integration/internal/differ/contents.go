package differ

import (
	"fmt"
	"hash/crc32"
	"strings"
)

const pageBytes = 4096

// runs prints bytes run-length encoded, as in "00*4000 1f*96". A checksum stands for what follows
// very many runs.
func runs(b []byte) string {
	const maxRuns = 1024
	var text []string
	for len(b) > 0 {
		if len(text) == maxRuns {
			text = append(text, fmt.Sprintf("and %d bytes with crc %08x", len(b), crc32.ChecksumIEEE(b)))
			break
		}
		n := 1
		for n < len(b) && b[n] == b[0] {
			n++
		}
		text = append(text, fmt.Sprintf("%02x*%d", b[0], n))
		b = b[n:]
	}
	return strings.Join(text, " ")
}
