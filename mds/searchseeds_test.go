package mds

import (
	"testing"

	seedsource "github.com/capstan-fs/capstan/internal/testkit/seeds"
)

// searchSeeds returns n seeds for a test whose operations are random. The soak runs it with others.
// A scripted test keeps its own seeds, which choose only among orders of its messages.
func searchSeeds(t *testing.T, n int64) (list []int64) {
	first := int64(seedsource.First(t))
	for i := range n {
		list = append(list, first+i)
	}
	return list
}
