package exclude_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/internal/base/exclude"
)

func TestLimitsOfPatterns(t *testing.T) {
	for _, c := range []struct {
		pattern string
		count   int
		want    string
	}{
		{strings.Repeat("a", 4096), 1, ""},
		{strings.Repeat("a", 4097), 1, "longer than 4096 bytes"},
		{strings.Repeat("{a,b}", 10), 1, ""},
		{strings.Repeat("{a,b}", 11), 1, "more than 1024 patterns"},
		{"{" + strings.Repeat("{a,a}", 10) + ",b}", 1, "more than 1024 patterns"},
		{strings.Repeat(`\{a,b}`, 11), 1, ""},
		{strings.Repeat("{", 33) + strings.Repeat("}", 33), 1, "more than 32 opening braces"},
		{strings.Repeat("/a", 128), 1, ""},
		{strings.Repeat("/a", 129), 1, "more than 128 names"},
		{"{" + strings.Repeat("/a/b,", 70) + "/c}", 1, ""},
		{"a", 100_000, ""},
		{"a", 100_001, "too many patterns"},
		{"{a,b}", 5000, ""},
		{"{a,b}", 5001, "too many patterns"},
		{"{6f9619ff}", 100_000, ""},
		{"a*", 10_000, ""},
		{"a*", 10_001, "too many patterns"},
		{strings.Repeat("a", 4095) + "*", 65, "too many patterns"},
	} {
		_, err := exclude.Parse(slices.Repeat([]string{c.pattern}, c.count))
		if said := fmt.Sprint(err); (err == nil) != (c.want == "") || !strings.Contains(said, c.want) || len(said) > 300 {
			t.Errorf("%d times %.40q: got %v, want %q", c.count, c.pattern, err, c.want)
		}
	}
}
