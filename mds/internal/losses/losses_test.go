package losses

import (
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/wire"
)

func TestOneMountCannotFillTheEvents(t *testing.T) {
	events := map[string][]string{}
	r := &Reporter{Env: &env.Env{}, Emit: func(mount, text string) { events[mount] = append(events[mount], text) }}
	one := []wire.Loss{{Path: "/a\nb", What: "data", Cause: "evicted"}}
	for range 2 * MaxPerMount {
		r.Reported("noisy", one)
	}
	if got := events["noisy"]; len(got) != MaxPerMount || !strings.Contains(got[len(got)-1], "log of rank 0") {
		t.Errorf("%d events, the last %q", len(got), got[len(got)-1])
	}
	r.Reported("quiet", one)
	if got := events["quiet"]; len(got) != 1 || got[0] != `lost: data of "/a\nb": evicted` {
		t.Errorf("another mount has %q", got)
	}
	r.Env.Now += periodNs
	r.Reported("noisy", one)
	if len(events["noisy"]) != MaxPerMount+1 {
		t.Error("the limit outlasts its minute")
	}
}
