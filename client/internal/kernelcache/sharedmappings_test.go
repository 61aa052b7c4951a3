package kernelcache

import (
	"strconv"
	"testing"
)

func TestEachNewSharedMappingGetsAWarning(t *testing.T) {
	var s sharedMappings
	for i := range 2 * maxSharedMappings {
		if path := strconv.Itoa(i); !s.add(path) || s.add(path) || len(s.paths) > maxSharedMappings {
			t.Fatalf("file %d must get one warning, and the list has %d paths", i, len(s.paths))
		}
	}
}
