package property

import (
	"slices"
	"testing"

	"pgregory.net/rapid"
)

func TestChecksDrawTheSameValues(t *testing.T) {
	draw := func() (values []int) {
		Check(t, func(t *rapid.T) { values = append(values, rapid.Int().Draw(t, "value")) })
		return values
	}
	if first, second := draw(), draw(); len(first) == 0 || !slices.Equal(first, second) {
		t.Errorf("drew %v, and then %v", first, second)
	}
}
