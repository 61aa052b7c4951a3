package trace

import (
	"testing"

	"github.com/capstan-fs/capstan/mds/internal/env"
)

func TestTraceIsFilteredAndBounded(t *testing.T) {
	var tr Tracer
	tr.Start(&env.Env{}, 7)
	for range MaxEvents + 2 {
		tr.Add(7, nil, Event{})
		tr.Add(8, nil, Event{})
	}
	tr.Read(3)
	if rest, dropped := tr.Read(MaxEvents); len(rest) != MaxEvents-3 || rest[0].Seq != 3 || dropped != 2 {
		t.Errorf("%d events left, %d dropped", len(rest), dropped)
	}
}
