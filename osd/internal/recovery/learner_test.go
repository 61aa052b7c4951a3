package recovery

import (
	"fmt"
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

// The object that was written last is copied first, since the learner cannot apply further writes.
func TestObjectsInUseAreCopiedFirst(t *testing.T) {
	l := Learner{progress: progress{missing: map[string]wire.Version{}}}
	for i := range 100 {
		l.missing[fmt.Sprintf("o%02d", i)] = wire.Version{Interval: 3, N: 5}
	}
	l.missing["o70"], l.missing["o31"], l.missing["zz"] = wire.Version{Interval: 3, N: 9}, wire.Version{Interval: 3, N: 12}, wire.Version{Interval: 4, N: 1}
	all := func(string) bool { return true }
	if got := l.hottest(5, all); !slices.Equal(got, []string{"zz", "o31", "o70", "o00", "o01"}) {
		t.Errorf("%v", got)
	}
	if got := l.hottest(1000, all); len(got) != 101 || !slices.IsSorted(got[3:]) {
		t.Errorf("%v", got)
	}
	l.deleted = map[string]bool{"o50": true}
	if got := l.hottest(2, all); !slices.Equal(got, []string{"o50", "zz"}) {
		t.Errorf("a deletion does not come first: %v", got)
	}
}
