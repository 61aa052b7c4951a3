package churn

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
)

// tally counts names. It is safe for concurrent use.
type tally struct {
	mu     sync.Mutex
	counts map[string]int
}

// add reports whether the name is new.
func (t *tally) add(name string) (first bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.counts == nil {
		t.counts = map[string]int{}
	}
	t.counts[name]++
	return t.counts[name] == 1
}

func (t *tally) count(name string) int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.counts[name]
}

func (t *tally) names() []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Sorted(maps.Keys(t.counts))
}

func (t *tally) String() string {
	var text []string
	for _, name := range t.names() {
		text = append(text, fmt.Sprint(name, " ", t.count(name)))
	}
	if text == nil {
		return "none"
	}
	return strings.Join(text, ", ")
}
