package exclude

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

const (
	maxPatternBytes = 4096
	// The check of a path may look up each of its beginnings and each of its ends.
	maxDepth = 128
	// A pattern with wildcards takes kilobytes as a regular expression. Others take little more than their text.
	maxPatterns      = 100_000
	maxWildcards     = 10_000
	maxWildcardBytes = 256 << 10
	// A formerPattern tries every combination of its choices on every entry.
	maxBraces       = 32
	maxCombinations = 1024
	// A purge looks up the path of each combination.
	maxChosenNames = 16 * maxCombinations
)

// Budget limits the patterns of one command. The zero value has all of it left.
type Budget struct{ patterns, wildcards, wildcardBytes int }

// ErrTooMany is the error of a Budget that is used up.
var ErrTooMany = errors.New("there are too many patterns")

// Take counts a pattern. Each combination of its choices counts as a pattern with wildcards.
func (b *Budget) Take(pattern string) error {
	b.patterns++
	if n := combinations(pattern); n > 1 || hasWildcard(pattern) {
		b.wildcards += n
		b.wildcardBytes += len(pattern)
	}
	if b.patterns > maxPatterns || b.wildcards > maxWildcards || b.wildcardBytes > maxWildcardBytes {
		return fmt.Errorf("%w: the limit is %d, of which %d with %d KiB in all may have wildcards or {A,B}; exclude whole directories instead",
			ErrTooMany, maxPatterns, maxWildcards, maxWildcardBytes>>10)
	}
	return nil
}

func hasWildcard(pattern string) bool { return strings.ContainsAny(pattern, "*?[") }

// checkCost refuses a pattern that would be slow to compile or to match.
func checkCost(pattern string) error {
	switch {
	case len(pattern) > maxPatternBytes:
		return fmt.Errorf("it is longer than %d bytes", maxPatternBytes)
	case strings.Count(pattern, "{") > maxBraces:
		return fmt.Errorf("it has more than %d opening braces: write several patterns", maxBraces)
	case combinations(pattern) > maxCombinations:
		return fmt.Errorf("its {A,B} stand for more than %d patterns: use a wildcard", maxCombinations)
	case combinations(pattern) > 1 && combinations(pattern)*strings.Count(pattern, "/") > maxChosenNames:
		return fmt.Errorf("the paths that its {A,B} stand for have more than %d names in all: use a wildcard", maxChosenNames)
	case isTooDeep(pattern) && slices.ContainsFunc(Choices(pattern), isTooDeep):
		return fmt.Errorf("its path has more than %d names", maxDepth)
	}
	return nil
}

func isTooDeep(pattern string) bool { return strings.Count(pattern, "/") > maxDepth }

// combinations returns an upper bound on the patterns that the choices stand for, or a number above
// maxCombinations. Each comma counts for the innermost group that is open.
func combinations(pattern string) int {
	product := 1
	var open []int // the choices of each group so far
	for i := 0; i < len(pattern) && product <= maxCombinations; i++ {
		switch last := len(open) - 1; {
		case pattern[i] == '\\':
			i++
		case pattern[i] == '{':
			open = append(open, 1)
		case pattern[i] == ',' && last >= 0:
			product = product / open[last] * (open[last] + 1)
			open[last]++
		case pattern[i] == '}' && last >= 0:
			open = open[:last]
		}
	}
	return product
}
